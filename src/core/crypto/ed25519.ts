// Verifies Ed25519 signatures (RFC 8032) in plain JavaScript, so that it loads in a browser. The
// faster version for Node is in ed25519-node.ts.
//
// Ed25519 implementations differ on edge cases, but all verifiers of a log must agree. The
// acceptance rules are:
//   - The public key is the canonical encoding of a point that is not of low order. This is checked
//     once, when a key is loaded.
//   - s < L.
//   - R is, byte for byte, the encoding of [s]B - [k]A. So R is canonical, and the equation is the
//     one without the cofactor.
//   - R is not of low order.
//
// This is RFC 8032, section 5.1.7, with the cofactorless equation, as in OpenSSL and Go, so public
// transparency tools accept the same signatures. The one exception is a low-order R: they accept
// it, Node rejects it, and no honest signer produces it.
//
// The equation is implemented on @noble/ed25519 points because the library's `verify` is
// cofactored, and accepts signatures with a torsion component that the others reject.
import { Point } from '@noble/ed25519';
import { sha512 } from '@noble/hashes/sha2.js';
import { QedError } from '../base/errors.ts';
import { concat, encodeHex, equalBytes } from './encoding.ts';

export const PUBLIC_KEY_BYTES = 32;
export const SIGNATURE_BYTES = 64;

/**
 * True if the signature is valid. The public key must have passed `checkPublicKey`. Never throws,
 * whatever the message and the signature are.
 */
export type Verify = (publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array) => boolean;

const order = Point.CURVE().n;

// The canonical encodings of the eight points of low order. Their y is 1, -1, 0, or one of two more
// values; for 0 and those two, x can have either sign.
const lowOrderPoints: ReadonlySet<string> = new Set([
  '0100000000000000000000000000000000000000000000000000000000000000',
  'ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f',
  '0000000000000000000000000000000000000000000000000000000000000000',
  '0000000000000000000000000000000000000000000000000000000000000080',
  'c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a',
  'c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac03fa',
  '26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05',
  '26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc85',
]);

const VERIFIED_MAX = 256;

/** Caches recent valid signatures, because proofs often share a checkpoint. */
export function rememberValid(verify: Verify): Verify {
  const verified = new Set<string>();
  return (publicKey, message, signature) => {
    const id = `${encodeHex(publicKey)} ${encodeHex(sha512(message))} ${encodeHex(signature)}`;
    if (verified.has(id)) return true;
    if (!verify(publicKey, message, signature)) return false;
    if (verified.size === VERIFIED_MAX) verified.clear();
    verified.add(id);
    return true;
  };
}

const uncachedVerify: Verify = (publicKey, message, signature) => {
  if (signature.length !== SIGNATURE_BYTES || hasLowOrderR(signature)) return false;
  const r = signature.subarray(0, 32);
  const s = littleEndian(signature.subarray(32));
  const a = decodePoint(publicKey);
  if (s >= order || a === undefined) return false;
  const k = littleEndian(sha512(concat(r, publicKey, message))) % order;
  const expected = Point.BASE.multiply(s, false).subtract(a.multiply(k, false));
  return equalBytes(expected.toBytes(), r);
};

export const portableVerify = rememberValid(uncachedVerify);

/**
 * True if the signature's R is a point of low order. Every `Verify` implementation must call this,
 * because the underlying libraries differ.
 */
export function hasLowOrderR(signature: Uint8Array): boolean {
  return lowOrderPoints.has(encodeHex(signature.subarray(0, 32)));
}

/**
 * Validates a public key. It rejects low-order keys (signatures are forgeable) and non-canonical
 * encodings (ambiguous).
 */
export function checkPublicKey(publicKey: Uint8Array): void {
  if (publicKey.length !== PUBLIC_KEY_BYTES) {
    throw new QedError('key-malformed', `an Ed25519 public key must be 32 bytes, got ${publicKey.length}`);
  }
  const point = decodePoint(publicKey);
  if (point === undefined) throw new QedError('key-malformed', 'the public key is not a point of Ed25519');
  if (point.isSmallOrder()) throw new QedError('key-weak', 'the public key is a point of low order');
  if (!equalBytes(point.toBytes(), publicKey)) {
    throw new QedError('key-weak', 'the public key is not canonically encoded');
  }
}

/**
 * Decodes a point. Accepts non-canonical encodings, so that `checkPublicKey` can distinguish them
 * from invalid points.
 */
function decodePoint(bytes: Uint8Array): Point | undefined {
  try {
    return Point.fromBytes(bytes, true);
  } catch {
    return undefined;
  }
}

function littleEndian(bytes: Uint8Array): bigint {
  return BigInt(`0x${encodeHex(bytes.toReversed())}`);
}
