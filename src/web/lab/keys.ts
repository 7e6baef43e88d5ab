// A member's key, generated in its tab. It signs snapshots, and derives the Diffie-Hellman shared
// secrets that authenticate messages.
import { hashes, Point, sign, utils } from '@noble/ed25519';
import { sha256, sha512 } from '@noble/hashes/sha2.js';
import { type CheckpointSigner } from '../../core/protocol/proofs/sign-snapshot.ts';
import { formatCheckpoint } from '../../core/crypto/checkpoint.ts';
import { concat, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { checkPublicKey } from '../../core/crypto/ed25519.ts';
import { formatNote } from '../../core/crypto/note.ts';
import { createVerifier, LOG_KEY, type Verifier } from '../../core/crypto/vkey.ts';

export const SEED_BYTES = 32;

export interface MemberKey extends CheckpointSigner {
  readonly publicKey: Uint8Array;
  /** Derives the secret shared with a peer. Throws if the public key is invalid. */
  readonly sharedSecret: (publicKey: Uint8Array) => Uint8Array;
}

const CONTEXT = encodeUtf8('qed lab secret v1\n');

hashes.sha512 = sha512;

/** `seed` is the private key of RFC 8032. `room` is the cluster for which it signs. */
export function openKey(seed: Uint8Array, room: string): MemberKey {
  const { scalar, pointBytes: publicKey } = utils.getExtendedPublicKey(seed);
  const verifier = verifierOf(room, publicKey);
  return {
    publicKey,
    sharedSecret(other) {
      checkPublicKey(other);
      const point = Point.fromBytes(other).clearCofactor().multiply(scalar);
      return sha256(concat(CONTEXT, point.toBytes()));
    },
    signCheckpoint({ size, root }) {
      const text = formatCheckpoint({ origin: verifier.name, size, root });
      return formatNote(text, [{ ...verifier, signature: sign(encodeUtf8(text), seed) }]);
    },
  };
}

/** Checks the signatures of a member. All members sign for the same log, each with its own key. */
export function verifierOf(room: string, publicKey: Uint8Array): Verifier {
  return createVerifier(`lab.invalid/${room}`, LOG_KEY, publicKey);
}
