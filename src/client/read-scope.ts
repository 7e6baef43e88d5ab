// Decides whose events a read covers. On a log with tenants, either guess would be a verified wrong
// answer: all tenants disclose other customers' events, and the default tenant finds nothing.
import { hasCode, QedError } from '../core/base/errors.ts';
import { equalBytes } from '../core/crypto/encoding.ts';
import { queryPages } from './query-pages.ts';
import {
  type ReadScope,
  type WideScope,
  isUnscoped,
  tenantRequired,
} from '../core/verify/live/read-scope.ts';
import {
  type AcceptedSnapshot,
  type TenantOption,
  type VerifierSession,
} from '../core/verify/live/session.ts';
import { withRecord } from '../core/verify/live/recorded-session.ts';
import { type LogCaller } from '../core/verify/live/caller.ts';

/**
 * Selects the tenant, or all tenants if none is given, for interfaces that show "all tenants" as
 * their default.
 */
export function tenantOrAll(tenant: TenantOption | null | undefined): WideScope {
  return tenant === undefined ? { allTenants: true } : { tenant };
}

export function checkScope(call: string, { tenant, allTenants }: WideScope): void {
  if (allTenants === true && tenant !== undefined)
    throw new QedError('bad-request', `${call}: specify a tenant or allTenants, not both`);
}

/** The root of the latest index in which each client has proven that there are no tenants. */
const indexWithoutTenants = new WeakMap<LogCaller, Uint8Array>();

/**
 * Throws if a read names no tenant although the log has tenants. An unscoped read costs one more
 * request, because a log can get its first tenant at any time.
 */
export async function requireScope(
  session: VerifierSession,
  call: string,
  scope: WideScope,
  canReadAll = false,
): Promise<void> {
  if (!isUnscoped(session, scope)) return;
  // The answer only rejects a call, so the call's verdict does not rely on it.
  for await (const { run, pinned } of queryPages(withRecord(session), 'qed:tenant-secret', { limit: 0 })) {
    if (run.count !== 0) throw tenantRequired(session, call, canReadAll);
    indexWithoutTenants.set(session.caller, pinned.signedSnapshot.snapshot.indexDigest);
  }
}

/**
 * Like `requireScope`, for a read that already has its snapshot. It costs no request while the log
 * is unchanged.
 */
export async function requireScopeAt(
  session: VerifierSession,
  call: string,
  scope: ReadScope,
  { signedSnapshot: { snapshot } }: AcceptedSnapshot,
): Promise<void> {
  const known = indexWithoutTenants.get(session.caller);
  if (!known || !equalBytes(known, snapshot.indexDigest)) await requireScope(session, call, scope);
}

/**
 * Like `requireScope`, after a proof of absence. Only an absence depends on the guessed scope: the
 * event may be in another tenant. Membership proofs can be public, and a caller who may not read
 * the chain of the secret can look up no other tenant.
 */
export async function requireScopeOfAbsence(
  session: VerifierSession,
  call: string,
  scope: ReadScope,
): Promise<void> {
  try {
    await requireScope(session, call, scope);
  } catch (error) {
    if (!hasCode(error, 'unauthorized', 'forbidden')) throw error;
  }
}
