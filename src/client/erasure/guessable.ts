// An erasure leaves the digest of each event. In the default tenant, that is a plain hash of the
// payload, so anyone can test guesses against it, unless the payload had a random salt.
import { fieldOf } from '../../core/base/json.ts';
import { decodeJson } from '../../core/crypto/encoding.ts';

/** The shortest text that can hold 128 random bits, in Base64. */
const SALT_CHARS_MIN = 22;

/**
 * True if the payload has a `salt` that is long enough. False for a payload that cannot be read.
 */
export function hasSalt(payload: Uint8Array | undefined): boolean {
  const salt = payload && fieldOf(decodeJson(payload), 'salt');
  return typeof salt === 'string' && salt.length >= SALT_CHARS_MIN;
}
