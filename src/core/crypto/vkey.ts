// Verifier keys in the text form of C2SP signed-note v1.0.0:
//
//   name + "+" + key id in hex + "+" + base64(type ‖ public key)
//
// Verifiers trust a vkey, so all of it is checked once, here: the name, the key id, the type and
// the point. The vkey fixes the type of its signatures, and a note cannot change it. So a signature
// of one type is never accepted as one of another.
import { sha256 } from '@noble/hashes/sha2.js';
import { QedError } from '../base/errors.ts';
import {
  concat,
  decodeBase64,
  encodeBase64,
  encodeHex,
  encodeUtf8,
  equalBytes,
  isUnicode,
} from './encoding.ts';
import { checkPublicKey } from './ed25519.ts';
import { ML_DSA_PUBLIC_KEY_BYTES } from './ml-dsa.ts';

/** The type of a log's signing key, which signs the note text as is. */
export const LOG_KEY = 0x01;
/**
 * The type of a node's or witness's key, which signs a checkpoint together with a time
 * (cosignature/v1).
 */
export const COSIGNER_KEY = 0x04;
/** The type of a witness's ML-DSA-44 key, which also signs its own name (subtree/v1). */
export const ML_DSA_COSIGNER_KEY = 0x06;
export type KeyType = typeof LOG_KEY | typeof COSIGNER_KEY | typeof ML_DSA_COSIGNER_KEY;

export const NAME_BYTES_MAX = 255;

export interface Verifier {
  readonly name: string;
  /**
   * The key ID: the first four bytes of SHA-256(name ‖ newline ‖ type ‖ public key), big-endian. It
   * helps to find a key, but two keys can have the same id, so it proves nothing.
   */
  readonly id: number;
  readonly type: KeyType;
  readonly publicKey: Uint8Array;
}

export function createVerifier(name: string, type: KeyType, publicKey: Uint8Array): Verifier {
  checkName(name);
  if (type !== ML_DSA_COSIGNER_KEY) checkPublicKey(publicKey);
  else if (publicKey.length !== ML_DSA_PUBLIC_KEY_BYTES)
    throw malformed(
      `an ML-DSA-44 public key must be ${ML_DSA_PUBLIC_KEY_BYTES} bytes, got ${publicKey.length}`,
    );
  return { name, id: keyId(name, type, publicKey), type, publicKey };
}

export function isSameKey(a: Verifier, b: Verifier): boolean {
  return a.name === b.name && a.type === b.type && equalBytes(a.publicKey, b.publicKey);
}

/** Formats a public key as a vkey: `<name>+<key ID>+<key>`. */
export function formatVkey({ name, id, type, publicKey }: Verifier): string {
  return `${name}+${encodeHex(idBytes(id))}+${encodeBase64(concat(Uint8Array.of(type), publicKey))}`;
}

/** Parses a vkey, such as the one that `qed start` prints. Throws if it is malformed. */
export function parseVkey(text: string): Verifier {
  const parts = typeof text === 'string' ? /^([^+]*)\+([0-9a-f]{8})\+(.*)$/s.exec(text) : null;
  const key = parts && decodeBase64(parts[3]!);
  if (!key) throw malformed('it is not of the form name+id+base64');
  const type = key[0];
  if (type !== LOG_KEY && type !== COSIGNER_KEY && type !== ML_DSA_COSIGNER_KEY) {
    throw malformed('its type is not 1 (Ed25519), 4 (Ed25519 cosigner) or 6 (ML-DSA-44 cosigner)');
  }
  const verifier = createVerifier(parts[1]!, type, key.subarray(1));
  if (formatVkey(verifier) !== text) throw malformed('the key id does not match the name and public key');
  return verifier;
}

/**
 * Throws unless the name can be an origin or key name: not empty, without Unicode spaces, plus
 * signs and control characters, at most 255 bytes.
 */
export function checkName(name: string): void {
  if (!isName(name) || /\p{Control}/u.test(name)) {
    const quoted = JSON.stringify(name.slice(0, 64));
    throw new QedError(
      'name-malformed',
      `the name ${quoted} is empty or contains spaces, plus signs or control characters`,
      { hint: 'Use a name such as example.org/audit.' },
    );
  }
  // A UTF-16 unit takes at most three bytes.
  if (3 * name.length > NAME_BYTES_MAX && encodeUtf8(name).length > NAME_BYTES_MAX) {
    throw new QedError('name-malformed', `the name has more than ${NAME_BYTES_MAX} bytes`);
  }
}

/**
 * True if signed-note allows this key name in a note. That is less strict than `checkName`, because
 * a note may carry lines of other keys, which are skipped.
 */
export function isName(name: string): boolean {
  return isUnicode(name) && /^[^\p{White_Space}+]+$/u.test(name);
}

/** The four-byte key id that precedes a signature in a note. */
export function idBytes(id: number): Uint8Array {
  return Uint8Array.of(id >>> 24, id >>> 16, id >>> 8, id);
}

function keyId(name: string, type: KeyType, publicKey: Uint8Array): number {
  const digest = sha256(concat(encodeUtf8(`${name}\n`), Uint8Array.of(type), publicKey));
  return new DataView(digest.buffer, digest.byteOffset).getUint32(0);
}

function malformed(reason: string): QedError {
  return new QedError('key-malformed', `invalid verifier key: ${reason}`, {
    hint: 'A vkey looks like example.org/log+1a2b3c4d+AbCd…; copy all of it, without whitespace.',
  });
}
