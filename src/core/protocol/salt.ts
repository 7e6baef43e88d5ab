// A header's salt hides the header behind its public digest, and ties it to one offset of one
// request or gateway range, so that an old receipt cannot pass for a new one.
import { assert } from '../base/errors.ts';
import {
  concat,
  encodeU64,
  encodeUtf8,
  U64_BYTES,
  writeU64,
  decodeHex,
  decodeUtf8,
} from '../crypto/encoding.ts';
import { BLOCK_BYTES, DIGEST_BYTES, type Hash } from '../crypto/hash.ts';

export const SALT_BYTES = DIGEST_BYTES;
export const SEED_BYTES = 16;

const REQUEST_TAG = encodeUtf8('qed salt key v2\0');
const GATEWAY_TAG = encodeUtf8('qed gateway salt v2\0');
const SALT_TAG = encodeUtf8('qed header salt v2');
const NO_KEY: Uint8Array = new Uint8Array(16);

export function requestSaltKey(hash: Hash, seed: Uint8Array, idempotencyKey = NO_KEY): Uint8Array {
  assert(
    seed.length === SEED_BYTES && idempotencyKey.length === NO_KEY.length,
    'a seed and an idempotency key must have 16 bytes',
  );
  return hash.digest(concat(REQUEST_TAG, seed, idempotencyKey));
}

export function gatewaySaltKey(hash: Hash, secret: Uint8Array, range: number): Uint8Array {
  return hash.digest(concat(GATEWAY_TAG, secret, encodeU64(range)));
}

/** The concatenated salts of `count` events, starting at `offset`. */
export function saltsOf(hash: Hash, saltKey: Uint8Array, offset: number, count: number): Uint8Array {
  const blocks = new Uint8Array(count * BLOCK_BYTES);
  for (let i = 0, at = 0; i < count; i++, at += BLOCK_BYTES) {
    blocks.set(SALT_TAG, at);
    writeU64(blocks, at + DIGEST_BYTES - U64_BYTES, offset + i);
    blocks.set(saltKey, at + DIGEST_BYTES);
  }
  if (count === 1) return hash.digest(blocks);
  const salts = new Uint8Array(count * SALT_BYTES);
  hash.blocks(blocks, salts);
  return salts;
}

const KEY_TEXT_TAG = encodeUtf8('qed idempotency key v1\0');

/**
 * Converts an idempotency key from text to 16 bytes. 32 hex digits are decoded; any other text is
 * hashed.
 */
export function idempotencyKeyFromText(hash: Hash, text: Uint8Array): Uint8Array {
  return (
    decodeHex(decodeUtf8(text) ?? '', NO_KEY.length) ??
    hash.digest(concat(KEY_TEXT_TAG, text)).slice(0, NO_KEY.length)
  );
}
