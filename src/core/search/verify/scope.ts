// Resolves whose events a search covers: all tenants, one tenant, or one label in it.
import { isTenantKind, KIND, kindOfChainName } from '../../protocol/entry-kinds.ts';
import { type ChainSelector } from '../../protocol/proofs/chain-query.ts';
import { listsPayload } from '../../protocol/proofs/list-proof.ts';
import { type Tenant } from '../../protocol/tenant.ts';
import { labelClauses } from '../plan.ts';
import { type NoTenantsError } from '../../verify/live/label-pages.ts';
import { type ProvenScope, type SearchRequest } from './source.ts';
import { termsOf, type Query } from '../parse.ts';
import { clausesOf } from '../../verify/queries/label-run.ts';
import { isUnscoped } from '../../verify/live/read-scope.ts';
import { type VerifierSession } from '../../verify/live/session.ts';

export interface Scope {
  readonly tenant: Tenant | undefined;
  /** The chain that has all client events of the scope. */
  readonly chain: ChainSelector;
  readonly system: readonly ChainSelector[];
  readonly isWholeLog: boolean;
  /** Whether the search names no tenant, so that it must prove whether the log has any. */
  readonly needsSecret: boolean;
  /** Whether a scan reads versions instead of `chain`. */
  readonly scansByVersion: boolean;
  /** Whether `chain` may replace a long scan by version. The verdict then relies on the index. */
  readonly allowsShortcut: boolean;
}

export const SECRET: ChainSelector = { kind: KIND['tenant-secret'] };

export function isWholeLog(session: VerifierSession, { tenant }: Pick<SearchRequest, 'tenant'>): boolean {
  return tenant === undefined && session.tenant === undefined && !session.token && !session.isApplication;
}

export async function resolveScope(session: VerifierSession, request: SearchRequest): Promise<Scope> {
  const label = session.token?.label;
  const tenant = await session.resolveTenant(request.tenant);
  // An application's key still requests a kind that the query names: "no match" would be false.
  const isRequested = (kind: number) => !session.isApplication || namedKinds(request.query).includes(kind);
  const isReadable = (kind: number) =>
    isTenantKind(kind) || (!tenant && !session.token && listsPayload(kind) && isRequested(kind));
  const system = label === undefined ? request.kinds.filter(isReadable).map((kind) => ({ kind })) : [];
  const isAll = isWholeLog(session, request);
  const readsVersions = !session.isBound && !session.isApplication;
  const scansByVersion = readsVersions && (isAll || request.scan || !isBrowsing(request));
  const allowsShortcut = !isAll && !request.scan;
  const needsSecret = isAll || isUnscoped(session, request);
  return { tenant, chain: { label }, system, isWholeLog: isAll, needsSecret, scansByVersion, allowsShortcut };
}

/**
 * True for a request of one page of a tenant's events. Its chain answers that directly, whereas a
 * scan by version could read the whole log.
 */
function isBrowsing({ query, limit, budget }: SearchRequest): boolean {
  return labelClauses(query)?.length === 0 && Math.min(limit, budget) !== Infinity;
}

export function describeScope({ tenant, chain: { label }, isWholeLog: isAll }: Scope): string {
  if (isAll) return 'the log';
  const owner = tenant ? `tenant ${JSON.stringify(tenant.name)}` : 'the default tenant';
  return label === undefined ? owner : `label ${JSON.stringify(label)} of ${owner}`;
}

/** True if the caller chose the tenant key, which the log has therefore not proven. */
export function hasSuppliedKey(
  session: VerifierSession,
  request: Partial<Pick<SearchRequest, 'tenant'>>,
  name: string | undefined,
): boolean {
  return [request.tenant, session.tenant].some(
    (given) => typeof given === 'object' && given !== null && given.name === name,
  );
}

/** The scope of a named tenant in a log that has none. */
export function withoutTenants({ pinned }: NoTenantsError): ProvenScope {
  return {
    pinned,
    scope: 'this tenant (the log has no tenants)',
    isScopeEmpty: true,
    checks: [],
    owner: undefined,
  };
}

/** The kinds of system events that the query names, as in `label:qed:erasure`. */
export function namedKinds(query: Query): readonly number[] {
  const labels = termsOf(query).flatMap((term) =>
    term.type === 'label' ? clausesOf(term.label).flat() : [],
  );
  return labels.flatMap((label) => kindOfChainName(label) ?? []);
}
