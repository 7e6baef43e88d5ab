// Whose events a read covers. On a log with tenants, either guess would be a verified wrong answer:
// all tenants disclose other customers' events, and the default tenant finds nothing.
import { type TenantOption, type VerifierSession } from './session.ts';
import { QedError } from '../../base/errors.ts';

export interface ReadScope {
  /**
   * The tenant to read. `null` is the default tenant. Default: the tenant of the client or its
   * credential. Without either, a log with tenants requires it.
   */
  readonly tenant?: TenantOption | null;
}

export interface WideScope extends ReadScope {
  /** Reads every tenant. A client that has a tenant still reads only that one. */
  readonly allTenants?: boolean | undefined;
}

/**
 * True if neither the call, the client nor its credential selects a tenant. An application's key
 * cannot select all tenants.
 */
export function isUnscoped(session: VerifierSession, { tenant, allTenants }: WideScope): boolean {
  const selectsAll = allTenants === true && !session.isApplication;
  return tenant === undefined && !selectsAll && session.tenant === undefined && !session.isBound;
}

/**
 * The error for a read that names no tenant. `canReadAll` is whether the call takes `allTenants`.
 */
export function tenantRequired(session: VerifierSession, call: string, canReadAll: boolean): QedError {
  if (session.isApplication) {
    return new QedError('tenant-required', `${call}: a key with the scope application must name one tenant`, {
      hint: "Pass --tenant NAME or { tenant: 'NAME' }; for the default tenant, --default-tenant or { tenant: null }.",
    });
  }
  const all = canReadAll ? ', or { allTenants: true }' : '';
  return new QedError('tenant-required', `${call}: the log has tenants, but none was specified`, {
    hint: `Pass { tenant: 'NAME' }, or { tenant: null } for the default tenant${all}.`,
  });
}
