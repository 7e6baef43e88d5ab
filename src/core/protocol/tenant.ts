// A named tenant's digests are blinded with its key, so that other readers cannot test guesses.
// `undefined` represents the default tenant, which has no key.
import { hmac } from '@noble/hashes/hmac.js';
import { sha256 } from '@noble/hashes/sha2.js';
import { copyWords, viewOf } from '../base/bytes.ts';
import { assert, QedError } from '../base/errors.ts';
import { concat, encodeUtf8, equalBytes } from '../crypto/encoding.ts';
import { BLOCK_BYTES, DIGEST_BYTES, type Hash } from '../crypto/hash.ts';

export const TENANT_ID_BYTES = 16;
export const TENANT_KEY_BYTES = 16;
export const TENANT_SECRET_BYTES = 32;
export const TENANT_NAME_BYTES_MAX = 128;
/**
 * The prefix of every logged API key that is bound to a tenant, so that clients recognise it
 * offline.
 */
export const BOUND_KEY_PREFIX = 'qed_bound-';
/** The prefix of every viewer token: `{"alg"` in base64. */
export const TOKEN_PREFIX = 'eyJhbGci';
export const DEFAULT_TENANT_ID: Uint8Array = new Uint8Array(TENANT_ID_BYTES);

const KEY_TAG = encodeUtf8('qed tenant key v2\0');
const ID_TAG = encodeUtf8('qed tenant id v2\0');
const BLINDING_TAG = encodeUtf8('qed blinding v2\0');
const BLINDING_TAG_VIEW = viewOf(BLINDING_TAG);
const blindingInput = concat(BLINDING_TAG, new Uint8Array(TENANT_KEY_BYTES + DIGEST_BYTES));

export interface TenantKey {
  readonly name: string;
  readonly key: Uint8Array;
}

export interface Tenant extends TenantKey {
  readonly id: Uint8Array;
}

export function isTenantName(name: unknown): name is string {
  return (
    typeof name === 'string' &&
    /^[^\p{Cc}\p{Cs}]{1,128}$/u.test(name) &&
    (3 * name.length <= TENANT_NAME_BYTES_MAX || encodeUtf8(name).length <= TENANT_NAME_BYTES_MAX)
  );
}

export function checkTenantName(name: string): void {
  if (isTenantName(name)) return;
  throw new QedError(
    'bad-request',
    `a tenant name must be 1 to ${TENANT_NAME_BYTES_MAX} bytes of UTF-8 without control characters`,
  );
}

/**
 * Derives a tenant's key and ID from the secret. This costs five hashes: cache the result on hot
 * paths.
 */
export function tenantFromSecret(hash: Hash, secret: Uint8Array, name: string): Tenant {
  const key = hmac(sha256, secret, concat(KEY_TAG, encodeUtf8(name))).slice(0, TENANT_KEY_BYTES);
  return tenantFromKey(hash, { name, key });
}

/**
 * Derives a tenant's ID from its key. A wrong key yields a valid ID whose chains are empty, so the
 * tenant key of a query must come from a trusted source.
 */
export function tenantFromKey(hash: Hash, { name, key }: TenantKey): Tenant {
  checkTenantName(name);
  if (key.length !== TENANT_KEY_BYTES)
    throw new QedError('bad-request', `a tenant key has ${TENANT_KEY_BYTES} bytes, not ${key.length}`);
  return { name, key, id: hash.digest(concat(ID_TAG, key, encodeUtf8(name))).slice(0, TENANT_ID_BYTES) };
}

export function tenantIdOf(tenant: Tenant | undefined): Uint8Array {
  return tenant?.id ?? DEFAULT_TENANT_ID;
}

export function isDefaultTenant(tenantId: Uint8Array): boolean {
  return equalBytes(tenantId, DEFAULT_TENANT_ID);
}

export function blind(hash: Hash, digest: Uint8Array, tenant: TenantKey | undefined): Uint8Array {
  if (!tenant) return digest;
  assert(tenant.key.length === TENANT_KEY_BYTES && digest.length === DIGEST_BYTES, 'invalid blinding input');
  blindingInput.set(tenant.key, BLINDING_TAG.length);
  blindingInput.set(digest, DIGEST_BYTES);
  return hash.digest(blindingInput);
}

/**
 * Rejects a payload whose plain digest can be a tenant's blinded digest. A membership proof has no
 * header, so it would present that tenant's event as this payload.
 */
export function checkLookupPayload(payload: Uint8Array): Uint8Array {
  const tag = payload.subarray(0, BLINDING_TAG.length);
  if (payload.length !== BLOCK_BYTES || !equalBytes(tag, BLINDING_TAG)) return payload;
  throw new QedError('tenant-unproven', "cannot look up the event: it is a tenant's blinding input", {
    hint: "Its digest does not identify it. Search the tenant's events instead.",
  });
}

/**
 * Blinds concatenated digests, each for its own tenant. Returns `digests` if all belong to the
 * default tenant.
 */
export function blindAll(
  hash: Hash,
  digests: Uint8Array,
  tenants: readonly (TenantKey | undefined)[],
): Uint8Array {
  if (!tenants.some(Boolean)) return digests;
  const count = digests.length / DIGEST_BYTES;
  const blocks = new Uint8Array(2 * digests.length);
  const blinded = new Uint8Array(digests.length);
  const plain = viewOf(digests);
  const input = viewOf(blocks);
  const output = viewOf(blinded);
  for (let i = 0, at = 0; i < count; i++, at += BLOCK_BYTES) {
    const key = tenants[i]?.key;
    if (!key) continue;
    copyWords(BLINDING_TAG_VIEW, 0, input, at, BLINDING_TAG.length);
    for (let j = 0; j < TENANT_KEY_BYTES; j++) blocks[at + BLINDING_TAG.length + j] = key[j]!;
    copyWords(plain, i * DIGEST_BYTES, input, at + DIGEST_BYTES, DIGEST_BYTES);
  }
  hash.blocks(blocks, blinded);
  for (let i = 0; i < count; i++)
    if (!tenants[i]) copyWords(plain, i * DIGEST_BYTES, output, i * DIGEST_BYTES, DIGEST_BYTES);
  return blinded;
}

/** The event digest of a client payload. System payloads are never blinded. */
export function eventDigestOf(hash: Hash, payload: Uint8Array, tenant: TenantKey | undefined): Uint8Array {
  return blind(hash, hash.digest(payload), tenant);
}

/**
 * The HTTP header that a verifying client sends if it has no tenant key, so that a node rejects a
 * credential that is bound to a tenant.
 */
export const UNBOUND_HEADER = 'qed-expect-unbound';
