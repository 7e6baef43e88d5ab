// The secret from which all tenant keys derive. It is logged once, before any named tenant.
import { equalBytes } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { KIND } from '../entry-kinds.ts';
import { isDefaultTenant, TENANT_SECRET_BYTES, tenantFromSecret } from '../tenant.ts';
import { readBytes, saltedCodec, type Salted } from './codec.ts';
import { type SystemEvent } from './system-event.ts';
import { type LogView } from './log-view.ts';

export const SECRET_MISSING = 'names a tenant before the tenant secret is logged';

export const tenantSecretEvent: SystemEvent<Salted<{ readonly secret: Uint8Array }>> = {
  name: 'tenant-secret',
  kind: KIND['tenant-secret'],
  ...saltedCodec(({ secret }) => ({ secret: readBytes(secret, 'secret', TENANT_SECRET_BYTES) })),
  validate: (_value, _context, { tenantSecret }) => (tenantSecret ? 'replaces the tenant secret' : undefined),
  apply: ({ secret }, _context, before) => ({ ...before, tenantSecret: secret }),
};

/**
 * The rule that a header's tenant id violates, if any. `name` is null for the default tenant, and
 * undefined if it is unknown.
 */
export function tenantViolation(
  hash: Hash,
  { tenantSecret }: LogView,
  tenantId: Uint8Array,
  name?: string | null,
): string | undefined {
  if (isDefaultTenant(tenantId) && typeof name !== 'string') return undefined;
  if (!tenantSecret) return SECRET_MISSING;
  if (name === undefined) return undefined;
  const isSame = name !== null && equalBytes(tenantFromSecret(hash, tenantSecret, name).id, tenantId);
  return isSame ? undefined : 'has a tenant id that does not match its tenant name';
}
