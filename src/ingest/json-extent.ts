// Finds the end of a JSON value and validates its syntax. Unlike the label rule scanner, it accepts
// any depth and invalid UTF-8 in strings. An attacker may control both, and shippers drop the whole
// batch when one record is rejected.
//
// Each function returns the offset after its token, or INVALID.
import { encodeUtf8 } from '../crypto/encoding.ts';
import {
  INVALID,
  scanEscape,
  scanLiteral,
  scanUnquoted,
  skipPlain,
  skipSpace,
} from '../protocol/label-rules/scanner.ts';

export const QUOTE = 0x22;
export const COMMA = 0x2c;
export const OPEN_ARRAY = 0x5b;
export const CLOSE_ARRAY = 0x5d;
export const OPEN_OBJECT = 0x7b;
export const CLOSE_OBJECT = 0x7d;
const NULL = encodeUtf8('null');

export function scanValue(bytes: Uint8Array, start: number): number {
  /** The closing brackets of the open containers. */
  let stack: Uint8Array = new Uint8Array(32);
  let depth = 0;
  for (let at = start; at !== INVALID;) {
    const first = bytes[at];
    const close = first === OPEN_OBJECT ? CLOSE_OBJECT : first === OPEN_ARRAY ? CLOSE_ARRAY : 0;
    at = close ? skipSpace(bytes, at + 1) : scanScalar(bytes, at);
    if (close) {
      if (depth === stack.length) stack = doubled(stack);
      stack[depth++] = close;
    }
    if (at === INVALID || depth === 0) return at;
    if (!close || bytes[at] === close) {
      for (at = skipSpace(bytes, at); bytes[at] === stack[depth - 1]; at = skipSpace(bytes, at + 1))
        if (--depth === 0) return at + 1;
      if (bytes[at] !== COMMA) break;
      at = skipSpace(bytes, at + 1);
    }
    if (stack[depth - 1] === CLOSE_OBJECT) at = scanName(bytes, at);
  }
  return INVALID;
}

/**
 * The object or array at `start`. `scanItem` scans each of its values; in an object, `nameAt` is
 * the offset of the member's name.
 */
export function scanItems(
  bytes: Uint8Array,
  start: number,
  scanItem: (at: number, nameAt: number) => number,
): number {
  const close = bytes[start] === OPEN_OBJECT ? CLOSE_OBJECT : CLOSE_ARRAY;
  let at = skipSpace(bytes, start + 1);
  if (bytes[at] === close) return at + 1;
  for (; ; at = skipSpace(bytes, at + 1)) {
    const valueAt = close === CLOSE_OBJECT ? scanName(bytes, at) : at;
    const end = valueAt === INVALID ? INVALID : scanItem(valueAt, at);
    if (end === INVALID) return INVALID;
    at = skipSpace(bytes, end);
    if (bytes[at] !== COMMA) return bytes[at] === close ? at + 1 : INVALID;
  }
}

/** A member's name, colon and following whitespace. */
export function scanName(bytes: Uint8Array, start: number): number {
  const end = bytes[start] === QUOTE ? scanString(bytes, start) : INVALID;
  if (end === INVALID) return INVALID;
  const colon = skipSpace(bytes, end);
  return bytes[colon] === 0x3a ? skipSpace(bytes, colon + 1) : INVALID;
}

function scanScalar(bytes: Uint8Array, at: number): number {
  if (bytes[at] === QUOTE) return scanString(bytes, at);
  return bytes[at] === NULL[0] ? scanLiteral(bytes, at, NULL) : scanUnquoted(bytes, at);
}

function scanString(bytes: Uint8Array, start: number): number {
  const { length } = bytes;
  for (let at = skipPlain(bytes, start + 1); at < length; at = skipPlain(bytes, at)) {
    const byte = bytes[at]!;
    if (byte === 0x22) return at + 1;
    if (byte < 0x20) break;
    if (byte !== 0x5c) at++;
    else if ((at = scanEscape(bytes, at)) === INVALID) break;
  }
  return INVALID;
}

function doubled(bytes: Uint8Array): Uint8Array {
  const larger = new Uint8Array(2 * bytes.length);
  larger.set(bytes);
  return larger;
}
