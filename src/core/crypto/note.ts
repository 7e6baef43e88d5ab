// Signed notes (C2SP signed-note v1.0.0): a text, an empty line, and lines with signatures of the
// text.
//
//   <text, ends in a newline>
//   <empty line>
//   — <key name> base64(key id ‖ signature)
//
// The text may contain empty lines; the last empty line is the separator. `openNote` returns the
// text only after verifying a trusted signature, and does not interpret it before.
//
// Signatures of unknown keys are ignored. Every signature that matches a trusted key by name and id
// must verify, or the note is rejected as corrupt or forged. Duplicates must all verify, and count
// once.
import { QedError } from '../base/errors.ts';
import {
  concat,
  decodeBase64,
  decodeUtf8,
  encodeBase64,
  encodeDecimal,
  encodeUtf8,
  isUnicode,
  readU64,
  U64_BYTES,
} from './encoding.ts';
import { portableVerify, SIGNATURE_BYTES, type Verify } from './ed25519.ts';
import { ML_DSA_SIGNATURE_BYTES } from './ml-dsa.ts';
import { idBytes, isName, LOG_KEY, ML_DSA_COSIGNER_KEY, type Verifier } from './vkey.ts';

export const NOTE_BYTES_MAX = 1024 * 1024;
const SIGNATURES_MAX = 100;
const COSIGNATURE_BYTES = U64_BYTES + SIGNATURE_BYTES;
const ML_DSA_COSIGNATURE_BYTES = U64_BYTES + ML_DSA_SIGNATURE_BYTES;

/** The parts of a signature line. They prove nothing until the signature is verified. */
export interface NoteSignature {
  readonly name: string;
  readonly id: number;
  /**
   * The signature: 64 bytes for a log. For a cosigner, u64(time) and then the Ed25519 or
   * ML-DSA-44 signature.
   */
  readonly signature: Uint8Array;
}

export interface Note {
  readonly text: string;
  /** The note's signatures, in the order of their lines. */
  readonly signatures: readonly NoteSignature[];
}

/**
 * Returns the text and those signatures that were made by the given keys. Throws unless there is at
 * least one, and all of them verify.
 */
export function openNote(
  note: string | Uint8Array,
  verifiers: readonly Verifier[],
  verify: Verify = portableVerify,
): Note {
  const { text, signatures } = parseNote(note);
  const verified = verifySignatures(signatures, verifiers, (verifier, signature) =>
    isEd25519Signature(verifier, text, signature, verify),
  );
  if (verified.length === 0) throw unsigned(signatures, verifiers);
  return { text, signatures: verified };
}

function unsigned(signatures: readonly NoteSignature[], verifiers: readonly Verifier[]): QedError {
  const known = verifiers.find(({ name }) => signatures.some((one) => one.name === name));
  if (!known) {
    const names = verifiers.map(({ name }) => name).join(', ');
    return new QedError('note-unsigned', `the note is not signed by the trusted key of ${names}`);
  }
  return new QedError('note-unsigned', `the note is signed by an untrusted key for ${known.name}`);
}

/**
 * Returns the signatures that were made by the given keys, and skips all others. Throws if one of
 * them does not verify.
 */
export function verifySignatures(
  signatures: readonly NoteSignature[],
  verifiers: readonly Verifier[],
  isValid: (verifier: Verifier, signature: Uint8Array) => boolean,
): readonly NoteSignature[] {
  const known = new Map(verifiers.map((verifier) => [lineKey(verifier), verifier]));
  if (known.size !== verifiers.length) {
    throw new QedError('key-malformed', 'two of the trusted keys have the same name and id', {
      hint: 'List each key once. If two different keys collide, rename one.',
    });
  }
  return signatures.filter((signature) => {
    const verifier = known.get(lineKey(signature));
    if (verifier === undefined) return false;
    if (isValid(verifier, signature.signature)) return true;
    throw new QedError('signature-invalid', `the signature of ${verifier.name} does not verify`);
  });
}

export function isEd25519Signature(
  verifier: Verifier,
  text: string,
  signature: Uint8Array,
  verify: Verify,
): boolean {
  const message = signedMessage(verifier, text, signature);
  return message !== undefined && verify(verifier.publicKey, message, signature.subarray(-SIGNATURE_BYTES));
}

/** The length of a cosigner's `NoteSignature.signature`. */
export function cosignatureBytes({ type }: Pick<Verifier, 'type'>): number {
  return type === ML_DSA_COSIGNER_KEY ? ML_DSA_COSIGNATURE_BYTES : COSIGNATURE_BYTES;
}

/** True if a line has the length of a cosignature, and so begins with a time. Verifies nothing. */
export function looksLikeCosignature({ signature }: NoteSignature): boolean {
  return signature.length === COSIGNATURE_BYTES || signature.length === ML_DSA_COSIGNATURE_BYTES;
}

/** The bytes that `signature` must sign. Undefined if its form does not fit the type of the key. */
function signedMessage({ type }: Verifier, text: string, signature: Uint8Array): Uint8Array | undefined {
  if (type === LOG_KEY) return signature.length === SIGNATURE_BYTES ? encodeUtf8(text) : undefined;
  const time = signature.length === COSIGNATURE_BYTES ? readU64(signature) : undefined;
  return time === undefined ? undefined : cosignedMessage(text, time);
}

/**
 * The message that an Ed25519 cosigner signs (C2SP tlog-cosignature). The header provides domain
 * separation from log signatures.
 */
export function cosignedMessage(text: string, timeSeconds: number): Uint8Array {
  return encodeUtf8(`cosignature/v1\ntime ${encodeDecimal(timeSeconds)}\n${text}`);
}

export function formatNote(text: string, signatures: readonly NoteSignature[]): string {
  const note = `${text}\n${signatures.map(formatSignature).join('')}`;
  // Validate the output: the parser rejects a missing final newline and oversized notes.
  parseNote(note);
  return note;
}

/**
 * Adds signature lines to a note, in the form that `formatSignature` writes and witnesses send. A
 * line replaces an earlier one with the same name and id. Nothing is verified here, so check lines
 * from others with `openCosignatures` before you pass the note on.
 */
export function addSignatures(note: string, lines: string): string {
  const { text, signatures } = parseNote(note);
  const merged = new Map(signatures.map((signature) => [lineKey(signature), signature]));
  for (const signature of parseSignatures(lines)) merged.set(lineKey(signature), signature);
  return formatNote(text, [...merged.values()]);
}

/**
 * Returns both blocks of signature lines as one. A newer line replaces one with the same name and
 * id.
 */
export function mergeLines(lines: string, newer: string): string {
  const signatures = [lines, newer].flatMap((block) => (block === '' ? [] : parseSignatures(block)));
  const merged = new Map(signatures.map((signature) => [lineKey(signature), signature]));
  return [...merged.values()].map(formatSignature).join('');
}

/** Formats a signature line, with its newline. */
export function formatSignature({ name, id, signature }: NoteSignature): string {
  return `— ${name} ${encodeBase64(concat(idBytes(id), signature))}\n`;
}

/**
 * Checks the form of a note and returns its parts. Do not use the text before its signatures are
 * verified.
 */
export function parseNote(note: string | Uint8Array): Note {
  const whole = noteText(note);
  const end = whole.lastIndexOf('\n\n');
  if (end < 0) throw malformed('it has no empty line before its signatures');
  return { text: whole.slice(0, end + 1), signatures: parseSignatures(whole.slice(end + 2)) };
}

function noteText(note: string | Uint8Array): string {
  // JavaScript callers may pass an unvalidated response value of any type.
  const isBytes = ArrayBuffer.isView(note) && note.BYTES_PER_ELEMENT === 1;
  if (typeof note !== 'string' && !isBytes) throw malformed('it is neither text nor bytes');
  // A string has at least as many UTF-8 bytes as UTF-16 units, so checking the length first avoids
  // encoding a huge string.
  if (note.length > NOTE_BYTES_MAX) throw malformed(`it has more than ${NOTE_BYTES_MAX} bytes`);
  const text = typeof note === 'string' ? note : decodeUtf8(note);
  if (text === undefined || !isUnicode(text)) throw malformed('it is not UTF-8');
  const bytes = typeof note === 'string' ? encodeUtf8(note) : note;
  if (bytes.length > NOTE_BYTES_MAX) throw malformed(`it has more than ${NOTE_BYTES_MAX} bytes`);
  if (bytes.some((byte) => byte < 0x20 && byte !== 0x0a)) throw malformed('it contains a control character');
  return text;
}

export function parseSignatures(block: string): readonly NoteSignature[] {
  if (!block.endsWith('\n')) throw malformed('its last line has no newline');
  const lines = block.slice(0, -1).split('\n');
  if (lines.length > SIGNATURES_MAX) throw malformed(`it has more than ${SIGNATURES_MAX} signatures`);
  return lines.map(parseSignature);
}

function parseSignature(line: string): NoteSignature {
  const [dash, name, base64, ...rest] = line.split(' ');
  const bytes = base64 === undefined ? undefined : decodeBase64(base64);
  // The bytes are a key id of four bytes and a signature of at least one.
  if (dash !== '—' || name === undefined || !isName(name) || !bytes || bytes.length < 5 || rest.length > 0) {
    throw malformed('a line is not of the form "— name base64"');
  }
  const id = new DataView(bytes.buffer, bytes.byteOffset).getUint32(0);
  return { name, id, signature: bytes.subarray(4) };
}

/**
 * The map key for a signer's name and ID. A name has no space, so different pairs always give
 * different keys.
 */
function lineKey({ name, id }: { readonly name: string; readonly id: number }): string {
  return `${name} ${id}`;
}

function malformed(reason: string): QedError {
  return new QedError('note-malformed', `the signed note is malformed: ${reason}`);
}
