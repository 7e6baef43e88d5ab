// Checkpoints (C2SP tlog-checkpoint v1.0.0): a three-line signed note that commits to a log state.
//
//   <origin>
//   <size, decimal>
//   <root, base64>
//
// The standard allows extension lines, but witnesses do not attest to them, so qed neither writes
// nor accepts them. Size and root are parsed only after the log signature is verified.
//
// A cosignature (C2SP tlog-cosignature v1.1.0-rc.1) attests that a node or witness observed the
// checkpoint at a given time. Its key is Ed25519 (type 0x04) or ML-DSA-44 (type 0x06).
import { QedError } from '../base/errors.ts';
import {
  concat,
  decodeBase64,
  decodeDecimal,
  encodeBase64,
  encodeDecimal,
  encodeU64,
  encodeUtf8,
  isSize,
  readU64,
  U64_BYTES,
} from './encoding.ts';
import { portableVerify, type Verify } from './ed25519.ts';
import { DIGEST_BYTES } from './hash.ts';
import { verifyMlDsa } from './ml-dsa.ts';
import { isEd25519Signature, openNote, parseNote, verifySignatures } from './note.ts';
import { checkName, isName, LOG_KEY, ML_DSA_COSIGNER_KEY, NAME_BYTES_MAX, type Verifier } from './vkey.ts';

export interface Checkpoint {
  /** The name of the log, and of its key. */
  readonly origin: string;
  readonly size: number;
  readonly root: Uint8Array;
}

export interface Cosignature {
  /** The name and id of the cosigner's key. */
  readonly name: string;
  readonly id: number;
  /** Unix time in seconds. */
  readonly time: number;
}

/** The root of an empty tree, in base64: SHA-256 of the empty string. */
const EMPTY_TREE_ROOT = '47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=';

/**
 * Returns the checkpoint in a note. Throws unless the signing key has signed the note and the
 * origin is the log's name.
 */
export function openCheckpoint(
  note: string | Uint8Array,
  log: Verifier,
  verify: Verify = portableVerify,
): Checkpoint {
  if (log.type !== LOG_KEY) {
    throw new QedError('key-malformed', `${log.name} is the vkey of a cosigner, not of a log`);
  }
  const checkpoint = parseCheckpoint(openNote(note, [log], verify).text);
  if (checkpoint.origin !== log.name) {
    throw new QedError('origin-mismatch', `the checkpoint origin does not match the signing key ${log.name}`);
  }
  // Callers treat size 0 as a prefix of every tree without comparing roots, so the root is checked
  // here.
  if (checkpoint.size === 0 && encodeBase64(checkpoint.root) !== EMPTY_TREE_ROOT)
    throw new QedError(
      'consistency-mismatch',
      'the checkpoint has size 0, but not the root of an empty tree',
    );
  return checkpoint;
}

/**
 * Returns one cosignature for each of the cosigners that has cosigned the note: the latest one, if
 * it did so more than once. Throws if a cosignature that names a known key does not verify. Does
 * not check the log's own signature: `openCheckpoint` does.
 */
export function openCosignatures(
  note: string | Uint8Array,
  cosigners: readonly Verifier[],
  verify: Verify = portableVerify,
): readonly Cosignature[] {
  const log = cosigners.find(({ type }) => type === LOG_KEY);
  if (log) throw new QedError('key-malformed', `${log.name} is the vkey of a log, not of a cosigner`);
  const { text, signatures } = parseNote(note);
  const isValid = (cosigner: Verifier, signature: Uint8Array) =>
    cosigner.type === ML_DSA_COSIGNER_KEY
      ? isMlDsaCosignature(cosigner, parseCheckpoint(text), signature)
      : isEd25519Signature(cosigner, text, signature, verify);
  const latest = new Map<string, Cosignature>();
  for (const { name, id, signature } of verifySignatures(signatures, cosigners, isValid)) {
    const key = `${name} ${id}`;
    latest.set(key, { name, id, time: Math.max(readU64(signature)!, latest.get(key)?.time ?? 0) });
  }
  return [...latest.values()];
}

/**
 * Verifies a signature of the subtree from 0 to the checkpoint's size. The message is built from
 * the three fields. They cover the whole text only because `parseCheckpoint` accepts no other line.
 */
function isMlDsaCosignature(cosigner: Verifier, checkpoint: Checkpoint, signature: Uint8Array): boolean {
  const name = encodeUtf8(cosigner.name);
  const origin = encodeUtf8(checkpoint.origin);
  const time = readU64(signature);
  // The length of the origin must fit in one byte.
  if (time === undefined || origin.length > NAME_BYTES_MAX) return false;
  const message = concat(
    encodeUtf8('subtree/v1\n\0'),
    Uint8Array.of(name.length),
    name,
    encodeU64(time),
    Uint8Array.of(origin.length),
    origin,
    encodeU64(0),
    encodeU64(checkpoint.size),
    checkpoint.root,
  );
  return verifyMlDsa(cosigner.publicKey, message, signature.subarray(U64_BYTES));
}

/** Formats the text of a checkpoint, which is what the log signs. */
export function formatCheckpoint({ origin, size, root }: Checkpoint): string {
  checkName(origin);
  if (!isSize(size))
    throw new QedError('version-malformed', 'checkpoint size must be an integer from 0 to 2^53 - 1');
  if (root.length !== DIGEST_BYTES) {
    throw new QedError('digest-malformed', `checkpoint root must be 32 bytes, got ${root.length}`);
  }
  return `${origin}\n${encodeDecimal(size)}\n${encodeBase64(root)}\n`;
}

/** Reads the text of a note that has been verified. */
export function parseCheckpoint(text: string): Checkpoint {
  const [origin, decimal, base64, end, ...rest] = text.split('\n');
  const size = decodeDecimal(decimal ?? '');
  const root = decodeBase64(base64 ?? '');
  if (origin === undefined || !isName(origin))
    throw malformed('its origin is empty or contains spaces or plus signs');
  if (size === undefined) throw malformed('its size is not a canonical decimal below 2^53');
  if (root?.length !== DIGEST_BYTES) throw malformed('its root is not the canonical base64 of 32 bytes');
  if (end !== '' || rest.length > 0) throw malformed('expected exactly three lines');
  return { origin, size, root };
}

function malformed(reason: string): QedError {
  return new QedError('note-malformed', `the checkpoint is malformed: ${reason}`);
}
