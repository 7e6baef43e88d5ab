// Restricts requests to the tenant and label of a bound credential. Errors depend only on the
// request and the credential, so they reveal nothing about other tenants.
import { type IncomingHttpHeaders } from 'node:http';
import { QedError } from '../base/errors.ts';
import { DIGEST_BYTES } from '../crypto/hash.ts';
import { isTenantKind, KIND } from '../protocol/entry-kinds.ts';
import { type ChainRequest, type ChainSelector } from '../protocol/proofs/chain-query.ts';
import { BOUND_KEY_PREFIX, TOKEN_PREFIX, UNBOUND_HEADER } from '../protocol/tenant.ts';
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
export function authorizeChains(access: Access, credential: Credential, query: ChainRequest): ChainRequest {
  const chains: readonly ChainSelector[] = query.chains ?? [query];
  for (const { kind = KIND.client, label, tenantId } of chains) {
    checkAccess(access, tenantId === undefined ? permissionFor(kind) : 'read-private', credential);
    if (credential.label !== undefined && label !== credential.label && kind !== KIND.rules)
      throw new QedError('forbidden', 'the token is bound to another label');
  }
  const hasEvents = chains.some(({ kind = KIND.client }) => kind === KIND.client || kind === KIND.erasure);
  if (!isBound(credential) || (query.tenant === undefined && !hasEvents)) return query;
  return { ...query, tenant: tenantFor(credential, query.tenant) };
}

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
