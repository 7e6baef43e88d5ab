// The lines of a saved proof: docs/reference/spec.md, section 9.
import { QedError, usage } from '../../base/errors.ts';
import { fieldOf, type Fields } from '../../base/json.ts';
import { decodeJson } from '../../crypto/encoding.ts';
import { guarded, malformed, readObject } from '../../protocol/proofs/proof.ts';

export const PROOF_FORMAT = 'qed-proof/v3';
export const ANCHORS_MAX = 16;
const LINE_CHARS_MAX = 64 * 1024 * 1024;
/** A proof names its format within this many characters. */
const START_CHARS = 100;

/** The text of a file, or its chunks. An export can be larger than memory. */
export type ProofFile = string | Iterable<string | Uint8Array> | AsyncIterable<string | Uint8Array>;

export const formatLine = (fields: object): string => `${JSON.stringify(fields)}\n`;

export const startsProof = (line: string): boolean => fieldOf(decodeJson(line), 'format') === PROOF_FORMAT;

/**
 * True if a text names one of the formats of a proof, so that an error in it is damage, and not
 * the choice of a wrong file.
 */
export const claimsProof = (text: string): boolean =>
  /"qed-(?:proof|evidence)\/|^c2sp\.org\/tlog-proof/.test(text);

export const notAProof = (): QedError =>
  usage('the file is not a saved proof, an export, a tlog-proof or evidence', {
    hint: 'To save a proof, use qed search --save. To check a document, name its proof and add --file.',
  });

/** Reads a line that must have exactly these members. Undefined is the end of the file. */
export function readLine(line: string | undefined, names: readonly string[]): Fields {
  if (line?.endsWith('\n') !== true) throw malformed('the file', 'is truncated');
  const json = decodeJson(line);
  const fields = readObject(json, 'a line', names);
  // Refuse a repeated member: another parser could read the value that was not verified.
  // A line that equals its own serialization has none, and comparing is faster than counting.
  const serialized = guarded(() => JSON.stringify(json));
  if (line.slice(0, -1) !== serialized && countQuotes(line) !== countQuotes(serialized))
    throw malformed('a line', 'repeats a member');
  return fields;
}

function countQuotes(json: string): number {
  let count = 0;
  for (let at = 0; at < json.length; at++) {
    if (json[at] === '\\') at++;
    else if (json[at] === '"') count++;
  }
  return count;
}

/** Splits a text into lines. A regular expression could overflow its stack on a long line. */
function* splitAfterNewlines(text: string): Generator<string, void> {
  for (let start = 0; start < text.length;) {
    const newline = text.indexOf('\n', start);
    const end = newline < 0 ? text.length : newline + 1;
    yield text.slice(start, end);
    start = end;
  }
}

/** Yields the lines with their terminators. Only the last one can lack its terminator. */
export async function* splitLines(file: ProofFile): AsyncGenerator<string, void> {
  // A lenient decoder would accept any invalid bytes in place of a logged U+FFFD.
  const decoder = new TextDecoder('utf-8', { fatal: true });
  let start = '';
  const unreadable = (what: string, why: string) => (claimsProof(start) ? malformed(what, why) : notAProof());
  function decode(bytes?: Uint8Array): string {
    try {
      return decoder.decode(bytes, { stream: bytes !== undefined });
    } catch {
      // A feed's output can end within a character. No proof can end with this one.
      if (bytes === undefined) return '\uFFFD';
      throw unreadable('the file', 'is not UTF-8 text');
    }
  }
  let line = '';
  for await (const chunk of typeof file === 'string' ? [file] : file) {
    if (start === '' && chunk[0] === 0xff && chunk[1] === 0xfe)
      throw new QedError('bad-request', 'the file was converted to UTF-16', {
        hint: 'Save the proof again with --save, and not with > in PowerShell.',
      });
    const more = chunk.slice(0, START_CHARS - start.length);
    start += typeof more === 'string' ? more : String.fromCharCode(...more);
    for (const piece of splitAfterNewlines(typeof chunk === 'string' ? chunk : decode(chunk))) {
      line += piece;
      if (line.length > LINE_CHARS_MAX) throw unreadable('a line', 'is too long');
      if (!piece.endsWith('\n')) continue;
      yield line;
      line = '';
    }
  }
  line += decode();
  if (line !== '') yield line;
}

/** The vkey that a file names at its start. Untrusted: it may only select among trusted keys. */
export function declaredVkey(start: string): string | undefined {
  return /"vkey"\s*:\s*"([!#-~]{1,400})"/.exec(start)?.[1];
}
