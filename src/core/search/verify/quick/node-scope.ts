// What a client proves before it asks the node: a snapshot, the scope and its label rules.
import { QedError } from '../../../base/errors.ts';
import { KIND } from '../../../protocol/entry-kinds.ts';
import { linkIn } from '../../../protocol/header.ts';
import { chainIdOf } from '../../../protocol/proofs/chain-query.ts';
import { headerOf } from '../../../protocol/proofs/listed-entry.ts';
import { type VerifiedEvent } from '../../../protocol/proofs/payloads.ts';
import { UNCONFIRMED_KEY } from '../../../verify/checks.ts';
import { NoTenantsError } from '../../../verify/live/label-pages.ts';
import { isUnscoped, tenantRequired } from '../../../verify/live/read-scope.ts';
import { Heads, ruleChains } from '../heads.ts';
import { checkEvent, ofAllTenants } from '../range-source.ts';
import { describeScope, hasSuppliedKey, resolveScope, SECRET, withoutTenants } from '../scope.ts';
import { type Owner, type ProvenScope, type SearchRequest, type SearchSession } from '../source.ts';

export interface NodeScope extends ProvenScope {
  /** Returns the owner of each event. Throws unless all are client events of the scope. */
  readonly ownersOf: (events: readonly VerifiedEvent[]) => Promise<readonly Owner[]>;
}

export async function openNodeScope(session: SearchSession, request: SearchRequest): Promise<NodeScope> {
  try {
    return await proveScope(session, request);
  } catch (error) {
    if (!(error instanceof NoTenantsError)) throw error;
    return { ...withoutTenants(error), ownersOf: () => Promise.resolve([]) };
  }
}

async function proveScope(session: SearchSession, request: SearchRequest): Promise<NodeScope> {
  const { hash } = session.primitives;
  const scope = await resolveScope(session, request);
  const { tenant, chain, needsSecret } = scope;
  const chains = [chain, ...ruleChains(tenant), ...(needsSecret ? [SECRET] : [])];
  const heads = await Heads.prove(session, { tenant, chains, limit: 0 }, request.signal);
  const spansTenants = needsSecret && heads.length(SECRET) !== 0;
  if (spansTenants && isUnscoped(session, request)) throw tenantRequired(session, 'quickSearch', true);
  const owner = spansTenants ? undefined : { tenant, history: await heads.effectiveRules() };
  const isScopeEmpty = !spansTenants && heads.length(chain) === 0;
  const chainId = owner && chainIdOf(hash, chain, tenant);
  const openPage = ofAllTenants(session, heads, request.signal);

  async function ownersOf(events: readonly VerifiedEvent[]): Promise<readonly Owner[]> {
    for (const event of events) {
      if (event.kind !== KIND.client || (chainId && !linkIn(headerOf(event), event.kind, chainId)))
        throw new QedError(
          'query-mismatch',
          `the node returned version ${event.version}, which is outside the scope of the search`,
        );
      if (owner) checkEvent(hash, event, owner);
    }
    const ownerOf = owner ? () => owner : await openPage(events);
    return events.map((event) => ownerOf(event)!);
  }

  return {
    pinned: heads.first.pinned,
    scope: spansTenants ? 'all tenants' : describeScope(scope),
    isScopeEmpty,
    checks: isScopeEmpty && hasSuppliedKey(session, request, tenant?.name) ? [UNCONFIRMED_KEY] : [],
    owner,
    ownersOf,
  };
}
