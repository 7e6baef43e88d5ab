// An erasure leaves the digest of each event. In the default tenant, that is a plain hash of the
// payload, so anyone can test guesses against it, unless the payload had a random salt.
import { fieldOf } from '../../src/base/json.ts';
import { decodeJson } from '../../src/crypto/encoding.ts';
import { counted } from '../client/print-events.ts';

/** The shortest text that can hold 128 random bits, in Base64. */
const SALT_CHARS_MIN = 22;

/** False for a payload that cannot be read. */
export function hasSalt(payload: Uint8Array | undefined): boolean {
  const salt = payload && fieldOf(decodeJson(payload), 'salt');
  return typeof salt === 'string' && salt.length >= SALT_CHARS_MIN;
}

/** `count` is null if the events could not be read. */
export function describeGuessable(count: number | null): string[] {
  if (count === 0) return [];
  const subject =
    count === null
      ? 'events of the default tenant may have'
      : `${counted(count, 'event')} of the default tenant had`;
  return [
    `Note: ${subject} no salt. Digests stay public, so whoever guesses such an event exactly can confirm it. Log personal data in a named tenant.`,
  ];
}
