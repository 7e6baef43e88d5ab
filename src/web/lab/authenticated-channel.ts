// A channel between two members over an untrusted relay. HMAC-SHA-256 and sequence numbers provide
// integrity, authenticity and replay protection. The relay can still read, drop or delay messages.
//
//   message   mac[32] ‖ u64 sequence ‖ content
//
// The key is derived from both connection nonces (`life` on the wire), which prevents replay across
// connections. The MAC also covers the sender's nonce, which prevents reflection.
import { hmac } from '@noble/hashes/hmac.js';
import { sha256 } from '@noble/hashes/sha2.js';
import { concat, concatAll, encodeHex, encodeU64, readU64, U64_BYTES } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';

export interface Channel {
  readonly authenticate: (content: Uint8Array) => Uint8Array;
  /** Returns the content, or undefined if the message is forged or replayed. */
  readonly open: (message: Uint8Array) => Uint8Array | undefined;
}

const HEADER_BYTES = DIGEST_BYTES + U64_BYTES;

/** `secret` is the Diffie-Hellman shared secret of the two members. */
export function createChannel(secret: Uint8Array, localNonce: Uint8Array, peerNonce: Uint8Array): Channel {
  const nonces = [localNonce, peerNonce].sort((a, b) => (encodeHex(a) < encodeHex(b) ? -1 : 1));
  const key = hmac(sha256, secret, concatAll(nonces));
  let sent = 0;
  let received = 0;
  const computeMac = (nonce: Uint8Array, numbered: Uint8Array): Uint8Array =>
    hmac(sha256, key, concat(nonce, numbered));
  return {
    authenticate(content) {
      sent += 1;
      const numbered = concat(encodeU64(sent), content);
      return concat(computeMac(localNonce, numbered), numbered);
    },
    open(message) {
      const number = readU64(message, DIGEST_BYTES);
      if (number === undefined || number <= received) return undefined;
      if (!macEquals(computeMac(peerNonce, message.subarray(DIGEST_BYTES)), message)) return undefined;
      received = number;
      return message.subarray(HEADER_BYTES);
    },
  };
}

/** Constant-time comparison. */
function macEquals(mac: Uint8Array, message: Uint8Array): boolean {
  let difference = 0;
  for (let at = 0; at < DIGEST_BYTES; at++) difference |= mac[at]! ^ message[at]!;
  return difference === 0;
}
