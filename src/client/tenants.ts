// Catches mistakes with the credential of a tenant before an event is sent.
import { QedError } from '../core/base/errors.ts';
import { UNBOUND_HEADER } from '../core/protocol/tenant.ts';
import { isIssued, readCredential, isBound } from '../core/verify/live/bound-credential.ts';
import { tenantName, type TenantOption } from '../core/verify/live/session.ts';
import { type Transport } from './transport/transport.ts';

function missingSuffix(code: 'bad-request' | 'forbidden'): QedError {
  return new QedError(code, 'the API key is bound to a tenant, but its tenant suffix is missing', {
    hint: 'Copy the whole key, including both parts after "~".',
  });
}

/** Like `readCredential`, but rejects a bound key or token without its suffix. */
export function readWholeCredential(apiKey: string | undefined, given: TenantOption | undefined) {
  if (apiKey !== undefined && !apiKey.includes('~') && isBound(apiKey)) throw missingSuffix('bad-request');
  return readCredential(apiKey, given);
}

/**
 * Wraps a transport, so that the node rejects a bound credential without its suffix. Without its
 * suffix, a bound credential gets honest responses that fail verification. Only the node can detect
 * that before an event is appended.
 */
export function detectMissingSuffix(transport: Transport, secret = '', tenant?: TenantOption): Transport {
  if (typeof tenant === 'object' || !isIssued(secret)) return transport;
  // A membership proof names no tenant, so it would verify if a proxy removed the header.
  return (method, url, headers, ...rest) =>
    url.includes('/proofs/membership') && isBound(secret)
      ? Promise.reject(missingSuffix('forbidden'))
      : transport(method, url, { ...headers, [UNBOUND_HEADER]: 'true' }, ...rest);
}

/**
 * Returns a function that selects an event's tenant. For a bound key it rejects other tenants,
 * which the log would deny forever, blocking a spool.
 */
export function tenantSelector(apiKey: string | undefined): (name: string | undefined) => string | undefined {
  // Without the suffix, events would be spooled for the default tenant, where an unbound key could
  // deliver them.
  const own = tenantName(readWholeCredential(apiKey, undefined).tenant);
  return (name = own) =>
    own === undefined || name === own ? name : tenantName(readCredential(apiKey, name).tenant);
}
