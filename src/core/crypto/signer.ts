// Signs checkpoints with a signing key and cosigns them with a node key. Signers format the message
// themselves, so they cannot sign arbitrary text.
import { type KeyObject } from 'node:crypto';
import { formatCheckpoint, type Checkpoint } from './checkpoint.ts';
import { publicKeyOf, sign } from './ed25519-node.ts';
import { concat, encodeU64 } from './encoding.ts';
import { cosignedMessage, formatNote, formatSignature } from './note.ts';
import { COSIGNER_KEY, createVerifier, formatVkey, LOG_KEY, type Verifier } from './vkey.ts';

/**
 * The first line of a manifest. It contains spaces, which an origin cannot, so a manifest is never
 * a valid checkpoint.
 */
export const MANIFEST_HEADER = 'qed manifest v1\n';

export interface LogSigner {
  readonly verifier: Verifier;
  readonly vkey: string;
  /**
   * Returns the checkpoint as a signed note. The caller must make sure that the state is committed
   * and applied.
   */
  readonly signCheckpoint: (head: { readonly size: number; readonly root: Uint8Array }) => string;
  /** Returns the manifest of an archive as a signed note. `json` is one line. */
  readonly signManifest: (json: string) => string;
}

export interface Cosigner {
  readonly verifier: Verifier;
  readonly vkey: string;
  /** Returns the cosignature/v1 line for a checkpoint, to be added with `addSignatures`. */
  readonly cosign: (checkpoint: Checkpoint, timeSeconds: number) => string;
}

/** Creates the signer for a signing key, whose name is the log's origin. */
export function createLogSigner(origin: string, privateKey: KeyObject): LogSigner {
  const verifier = createVerifier(origin, LOG_KEY, publicKeyOf(privateKey));
  const { name, id } = verifier;
  // `Buffer.from` uses a pool, and is several times faster than `encodeUtf8`.
  const signatureOf = (text: string) => ({ name, id, signature: sign(privateKey, Buffer.from(text)) });
  return {
    verifier,
    vkey: formatVkey(verifier),
    signCheckpoint({ size, root }) {
      // The text is always valid, so unlike `formatNote`, this does not parse the note again.
      const text = formatCheckpoint({ origin, size, root });
      return `${text}\n${formatSignature(signatureOf(text))}`;
    },
    signManifest(json) {
      const text = `${MANIFEST_HEADER}${json}\n`;
      return formatNote(text, [signatureOf(text)]);
    },
  };
}

/**
 * Creates the cosigner for the key of a node or a witness. Use a key under one name only, because
 * its signatures do not cover the name.
 */
export function createCosigner(name: string, privateKey: KeyObject): Cosigner {
  const verifier = createVerifier(name, COSIGNER_KEY, publicKeyOf(privateKey));
  return {
    verifier,
    vkey: formatVkey(verifier),
    cosign(checkpoint, timeSeconds) {
      const signature = sign(privateKey, cosignedMessage(formatCheckpoint(checkpoint), timeSeconds));
      return formatSignature({ ...verifier, signature: concat(encodeU64(timeSeconds), signature) });
    },
  };
}
