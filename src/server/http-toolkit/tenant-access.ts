// Restricts requests to the tenant and label of a bound credential. Errors depend only on the
// request, the credential and its own tenant, so they reveal nothing about other tenants.
import { type IncomingHttpHeaders } from 'node:http';
import { QedError } from '../../core/base/errors.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';
import { isTenantKind, KIND } from '../../core/protocol/entry-kinds.ts';
import { gapLabels, ruleNameOf } from '../../core/protocol/label-rules/derive.ts';
import { type ChainRequest, type ChainSelector } from '../../core/protocol/proofs/chain-query.ts';
import { BOUND_KEY_PREFIX, TOKEN_PREFIX, UNBOUND_HEADER } from '../../core/protocol/tenant.ts';
import { type ChainRead } from '../state/chains/chain-prover.ts';
import { type AppendRequest } from '../state/request.ts';
import {
  checkAccess,
  checkTenantAccess,
  isBound,
  presentedKey,
  type Access,
  type Credential,
  type Permission,
} from './auth.ts';

/** The tenant that a request acts on. For a bound credential, it defaults to its own. */
export function tenantFor(credential: Credential, requested: string | undefined): string | undefined {
  if (requested === undefined) return credential.tenant;
  checkTenantAccess(credential);
  if (!isBound(credential) || requested === credential.tenant) return requested;
  throw new QedError('forbidden', 'the credential is bound to another tenant');
}

/** Applies `tenantFor` to every event. */
export function bindEvents<Events extends Pick<AppendRequest, 'eventDigests' | 'tenants'>>(
  credential: Credential,
  events: Events,
): Events {
  if (events.tenants) checkTenantAccess(credential);
  if (!isBound(credential)) return events;
  const length = events.eventDigests.length / DIGEST_BYTES;
  return {
    ...events,
    tenants: Array.from({ length }, (_, at) => tenantFor(credential, events.tenants?.[at])),
  };
}

/**
 * Authorizes every selector, because heads reveal headers. Returns the query with its tenant.
 * A query for only policies or rules keeps the default tenant, whose settings all tenants inherit.
 */
export function authorizeChains(access: Access, credential: Credential, query: ChainRequest): ChainRead {
  const chains: readonly ChainSelector[] = query.chains ?? [query];
  const isPinned = (query.at ?? query.head ?? query.position) !== undefined;
  for (const chain of chains) {
    const { kind = KIND.client, tenantId } = chain;
    checkAccess(access, tenantId === undefined ? permissionFor(kind) : 'read-private', credential);
    // A pinned request presumes a head, and its errors would confirm a guessed one.
    if (isOutsideLabel(credential, chain) && (isPinned || !isGapChain(credential, chain))) throw otherLabel();
  }
  const hasEvents = chains.some(({ kind = KIND.client }) => kind === KIND.client || kind === KIND.erasure);
  const keepsTenant = !isBound(credential) || (query.tenant === undefined && !hasEvents);
  return {
    ...query,
    tenant: keepsTenant ? query.tenant : tenantFor(credential, query.tenant),
    checkNonEmpty(chain) {
      if (isOutsideLabel(credential, chain)) throw otherLabel();
    },
  };
}

/**
 * Refuses to prove the gap chains empty if the tenant has events from before the rule, which are in
 * no such chain. The token cannot find that out, and would take its label's history for complete.
 */
export async function authorizeGapProof(
  credential: Credential,
  query: ChainRequest,
  hasEventsWithoutRule: (tenant: string | undefined, rule: string) => Promise<boolean>,
): Promise<void> {
  const chains: readonly ChainSelector[] = query.chains ?? [query];
  if (!chains.some((chain) => isGapChain(credential, chain))) return;
  if (await hasEventsWithoutRule(query.tenant, ruleNameOf(credential.label!)!)) throw otherLabel();
}

/** A token for one label may read that label's chain, and the rules that derive labels. */
function isOutsideLabel({ label }: Credential, chain: ChainSelector): boolean {
  return label !== undefined && chain.label !== label && chain.kind !== KIND.rules;
}

/**
 * A gap chain has the events that may lack the token's label because a rule could not index them.
 * The token may learn that such a chain is empty, and nothing else about it.
 */
function isGapChain({ label = '' }: Credential, chain: ChainSelector): boolean {
  const name = ruleNameOf(label);
  return name !== undefined && gapLabels(name).some((gap) => gap === chain.label);
}

const otherLabel = () => new QedError('forbidden', 'the token is bound to another label');

function permissionFor(kind: number): Permission {
  if (isTenantKind(kind)) return 'read-tenant';
  return kind === KIND['tenant-secret'] ? 'tenant-secret' : 'read-private';
}

/** Rejects a bound credential from a client that could not verify the response. */
export function checkExpectedBinding({ tenant }: Credential, headers: IncomingHttpHeaders): void {
  if (tenant === undefined || headers[UNBOUND_HEADER] === undefined) return;
  throw new QedError('forbidden', 'the credential is bound to a tenant, but its tenant suffix is missing', {
    hint: 'Copy the whole key or token, including both parts after "~".',
  });
}

/**
 * Where membership proofs are public, an unusable credential is ignored. If it was meant to
 * be bound, the client may lack its tenant, and would prove absence in the default tenant.
 */
export function checkUnusableBinding({ rejection }: Credential, headers: IncomingHttpHeaders): void {
  if (!rejection) return;
  const presented = presentedKey(headers) ?? '';
  if (presented.includes(BOUND_KEY_PREFIX) || presented.includes(TOKEN_PREFIX)) throw rejection();
}
