// Derives the keys of named tenants from the logged secret, and caches them.
import { decodeUtf8, encodeUtf8 } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { tenantFromSecret, type Tenant } from './tenant.ts';

const CACHED_MAX = 65_536;

/**
 * Looks up a tenant by name. Returns undefined for the default tenant, and while the log has no
 * tenant secret.
 */
export type TenantOf = (name: string | undefined) => Tenant | undefined;

/** Creates the cache. The secret that `secretOf` returns must never change once it is defined. */
export function createTenantCache(hash: Hash, secretOf: () => Uint8Array | undefined): TenantOf {
  const cache = new Map<string, Tenant>();
  return (name) => {
    const secret = secretOf();
    if (name === undefined || !secret) return undefined;
    let tenant = cache.get(name);
    if (tenant) return tenant;
    if (cache.size >= CACHED_MAX) cache.clear();
    // The name is copied, because a substring would retain all names of its request.
    tenant = tenantFromSecret(hash, secret, decodeUtf8(encodeUtf8(name))!);
    cache.set(tenant.name, tenant);
    return tenant;
  };
}
