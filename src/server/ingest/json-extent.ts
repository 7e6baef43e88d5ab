// Finds the end of a JSON value and validates its syntax. Unlike the label rule scanner, it accepts
// any depth and invalid UTF-8 in strings. An attacker may control both, and shippers drop the whole
// batch when one record is rejected.
//
// Each function returns the offset after its token, or INVALID.
import { encodeUtf8 } from '../../core/crypto/encoding.ts';
import {
  INVALID,
  scanEscape,
  scanLiteral,
  scanUnquoted,
  skipSpace,
} from '../../core/protocol/label-rules/scanner.ts';
import { STEP_BYTES, type Steps } from './steps.ts';

export const QUOTE = 0x22;
export const COMMA = 0x2c;
export const OPEN_ARRAY = 0x5b;
export const CLOSE_ARRAY = 0x5d;
export const OPEN_OBJECT = 0x7b;
export const CLOSE_OBJECT = 0x7d;
const COLON = 0x3a;
const BACKSLASH = 0x5c;
const NULL = encodeUtf8('null');

interface Scan {
  at: number;
  /** The closing brackets of the open containers. */
  stack: Uint8Array;
  depth: number;
  isInString: boolean;
  /** The next token. A separator is a comma or a closing bracket. */
  expected: 'value' | 'name' | 'colon' | 'separator';
}

export function* scanValue(bytes: Uint8Array, start: number): Steps<number> {
  if (start === INVALID) return INVALID;
  const scan: Scan = { at: start, stack: new Uint8Array(32), depth: 0, isInString: false, expected: 'value' };
  do {
    const pauseAt = scan.at + STEP_BYTES;
    advance(bytes, scan, pauseAt);
    if (scan.at >= pauseAt) yield;
  } while (isUnfinished(scan));
  return scan.at;
}

const isUnfinished = ({ at, depth, isInString }: Scan): boolean =>
  at !== INVALID && (depth > 0 || isInString);

function advance(bytes: Uint8Array, scan: Scan, pauseAt: number): void {
  do {
    if (!scan.isInString) scan.at = scanToken(bytes, skipSpace(bytes, scan.at), scan);
    if (scan.isInString) scan.at = continueString(bytes, scan, pauseAt);
  } while (scan.at < pauseAt && isUnfinished(scan));
}

/** Scans one token. For a string, it scans only the opening quote. */
function scanToken(bytes: Uint8Array, at: number, scan: Scan): number {
  const byte = bytes[at];
  if (scan.expected === 'separator') {
    if (byte !== COMMA) return byte === scan.stack[--scan.depth] ? at + 1 : INVALID;
    scan.expected = scan.stack[scan.depth - 1] === CLOSE_OBJECT ? 'name' : 'value';
    return at + 1;
  }
  if (scan.expected === 'colon') {
    scan.expected = 'value';
    return byte === COLON ? at + 1 : INVALID;
  }
  if (byte === QUOTE) {
    scan.isInString = true;
    scan.expected = scan.expected === 'name' ? 'colon' : 'separator';
    return at + 1;
  }
  if (scan.expected === 'name') return INVALID;
  if (byte === OPEN_OBJECT || byte === OPEN_ARRAY) return openContainer(bytes, at, scan);
  scan.expected = 'separator';
  return byte === NULL[0] ? scanLiteral(bytes, at, NULL) : scanUnquoted(bytes, at);
}

function openContainer(bytes: Uint8Array, start: number, scan: Scan): number {
  const close = bytes[start] === OPEN_OBJECT ? CLOSE_OBJECT : CLOSE_ARRAY;
  if (scan.depth === scan.stack.length) scan.stack = doubled(scan.stack);
  scan.stack[scan.depth++] = close;
  const at = skipSpace(bytes, start + 1);
  if (bytes[at] === close) scan.expected = 'separator';
  else if (close === CLOSE_OBJECT) scan.expected = 'name';
  return at;
}

function continueString(bytes: Uint8Array, scan: Scan, pauseAt: number): number {
  let { at } = scan;
  const end = Math.min(pauseAt, bytes.length);
  while (at < end) {
    const byte = bytes[at]!;
    if (byte === QUOTE) {
      scan.isInString = false;
      return at + 1;
    }
    if (byte < 0x20) return INVALID;
    if (byte !== BACKSLASH) at++;
    else if ((at = scanEscape(bytes, at)) === INVALID) return INVALID;
  }
  return at < bytes.length ? at : INVALID;
}

/**
 * The object or array at `start`. `scanItem` scans each of its values; in an object, `nameAt` is
 * the offset of the member's name.
 */
export function* scanItems(
  bytes: Uint8Array,
  start: number,
  scanItem: (at: number, nameAt: number) => Steps<number>,
): Steps<number> {
  const close = bytes[start] === OPEN_OBJECT ? CLOSE_OBJECT : CLOSE_ARRAY;
  let at = skipSpace(bytes, start + 1);
  if (bytes[at] === close) return at + 1;
  for (let pauseAt = start + STEP_BYTES; ; at = skipSpace(bytes, at + 1)) {
    if (at >= pauseAt) {
      yield;
      pauseAt = at + STEP_BYTES;
    }
    const valueAt = close === CLOSE_OBJECT ? yield* scanName(bytes, at) : at;
    const end = valueAt === INVALID ? INVALID : yield* scanItem(valueAt, at);
    if (end === INVALID) return INVALID;
    at = skipSpace(bytes, end);
    if (bytes[at] !== COMMA) return bytes[at] === close ? at + 1 : INVALID;
  }
}

/** A member's name, colon and following whitespace. */
export function* scanName(bytes: Uint8Array, start: number): Steps<number> {
  const end = bytes[start] === QUOTE ? yield* scanValue(bytes, start) : INVALID;
  if (end === INVALID) return INVALID;
  const colon = skipSpace(bytes, end);
  return bytes[colon] === COLON ? skipSpace(bytes, colon + 1) : INVALID;
}

function doubled(bytes: Uint8Array): Uint8Array {
  const larger = new Uint8Array(2 * bytes.length);
  larger.set(bytes);
  return larger;
}
