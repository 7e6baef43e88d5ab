// Validates JSON (RFC 8259, UTF-8) and reports the scalars at up to 31 pointers, in one pass over
// the bytes. JSON.parse cannot do this: it loses repeated names and the source text of numbers.
//
// Sets of pointers are bit masks. Each scan function returns the offset after its token, or
// INVALID.
import { encodeUtf8 } from '../../crypto/encoding.ts';
import { pointerTokens } from './rule.ts';

export const DEPTH_MAX = 64;
export const INVALID = -1;
const ANY_INDEX = -1;
const NO_INDEX = -2;
const QUOTE = 0x22;
const PLUS = 0x2b;
const COMMA = 0x2c;
const MINUS = 0x2d;
const DOT = 0x2e;
const ZERO = 0x30;
const COLON = 0x3a;
const BACKSLASH = 0x5c;
const OPEN_ARRAY = 0x5b;
const CLOSE_ARRAY = 0x5d;
const OPEN_OBJECT = 0x7b;
const CLOSE_OBJECT = 0x7d;
const TRUE = encodeUtf8('true');
const FALSE = encodeUtf8('false');
const NULL = encodeUtf8('null');
const SHORT_ESCAPES = encodeUtf8('"\\/bfnrt');
const HEX_DIGITS = encodeUtf8('0123456789abcdefABCDEF');
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** A reference token (path segment) of a pointer. */
interface Step {
  readonly bit: number;
  readonly name: Uint8Array;
  readonly index: number;
}

export interface CompiledPointers {
  /** For each depth, the steps of all pointers at that depth. */
  readonly steps: readonly (readonly Step[])[];
  /** For each depth, the mask of the pointers that end there. */
  readonly ends: readonly number[];
  readonly all: number;
}

/**
 * Receives the mask of the matching pointers and their value: an unescaped string, or the source
 * text of a number or boolean.
 */
export type OnValue = (pointers: number, text: string) => void;

export function compilePointers(pointers: readonly string[]): CompiledPointers {
  const paths = pointers.map(pointerTokens);
  const depths = Array.from(
    { length: Math.max(0, ...paths.map(({ length }) => length)) + 1 },
    (_, depth) => depth,
  );
  return {
    steps: depths.map((depth) =>
      paths.flatMap((path, i) => (depth < path.length ? stepOf(path[depth]!, 1 << i) : [])),
    ),
    ends: depths.map((depth) =>
      paths.reduce((mask, { length }, i) => (length === depth ? mask | (1 << i) : mask), 0),
    ),
    all: 2 ** pointers.length - 1,
  };
}

function stepOf(token: string, bit: number): Step {
  const name = encodeUtf8(token);
  if (token === '*') return { bit, name, index: ANY_INDEX };
  return { bit, name, index: /^(?:0|[1-9]\d*)$/.test(token) ? Number(token) : NO_INDEX };
}

/**
 * Reports the values at the pointers to `onValue`. Returns false if the bytes are not JSON; the
 * caller must then discard the reported values.
 */
export function scanJson(bytes: Uint8Array, pointers: CompiledPointers, onValue: OnValue): boolean {
  const end = new Scanner(bytes, pointers, onValue).value(skipSpace(bytes, 0), 0, pointers.all, 0);
  return end !== INVALID && skipSpace(bytes, end) === bytes.length;
}

class Scanner {
  readonly #bytes: Uint8Array;
  readonly #pointers: CompiledPointers;
  readonly #onValue: OnValue;
  /** Whether the last scanned string contains an escape. */
  #isEscaped = false;

  constructor(bytes: Uint8Array, pointers: CompiledPointers, onValue: OnValue) {
    this.#bytes = bytes;
    this.#pointers = pointers;
    this.#onValue = onValue;
  }

  /**
   * Scans one value. `active` has the pointers that match the path to this value, and `inherited`
   * those that end at its parent array.
   */
  value(at: number, depth: number, active: number, inherited: number): number {
    const bytes = this.#bytes;
    const first = bytes[at];
    const ending = active && active & this.#pointers.ends[depth]!;
    if (first === OPEN_OBJECT) return depth < DEPTH_MAX ? this.#object(at, depth, active ^ ending) : INVALID;
    if (first === OPEN_ARRAY)
      return depth < DEPTH_MAX ? this.#array(at, depth, active ^ ending, ending) : INVALID;
    if (first === NULL[0]) return scanLiteral(bytes, at, NULL);
    const end = first === QUOTE ? this.#string(at) : scanUnquoted(bytes, at);
    if (end !== INVALID && (ending | inherited) !== 0)
      this.#onValue(ending | inherited, first === QUOTE ? this.#unescape(at, end) : textOf(bytes, at, end));
    return end;
  }

  #object(start: number, depth: number, active: number): number {
    const bytes = this.#bytes;
    let at = skipSpace(bytes, start + 1);
    if (bytes[at] === CLOSE_OBJECT) return at + 1;
    for (;;) {
      const nameEnd = bytes[at] === QUOTE ? this.#string(at) : INVALID;
      if (nameEnd === INVALID) return INVALID;
      const matching = active && active & this.#matchName(at, nameEnd, depth);
      at = skipSpace(bytes, nameEnd);
      if (bytes[at] !== COLON) return INVALID;
      at = this.value(skipSpace(bytes, at + 1), depth + 1, matching, 0);
      if (at === INVALID) return INVALID;
      at = skipSpace(bytes, at);
      if (bytes[at] !== COMMA) return bytes[at] === CLOSE_OBJECT ? at + 1 : INVALID;
      at = skipSpace(bytes, at + 1);
    }
  }

  #array(start: number, depth: number, active: number, ending: number): number {
    const bytes = this.#bytes;
    let at = skipSpace(bytes, start + 1);
    if (bytes[at] === CLOSE_ARRAY) return at + 1;
    for (let index = 0; ; index++) {
      at = this.value(at, depth + 1, active && active & this.#matchIndex(index, depth), ending);
      if (at === INVALID) return INVALID;
      at = skipSpace(bytes, at);
      if (bytes[at] !== COMMA) return bytes[at] === CLOSE_ARRAY ? at + 1 : INVALID;
      at = skipSpace(bytes, at + 1);
    }
  }

  #matchName(start: number, end: number, depth: number): number {
    const steps = this.#pointers.steps[depth]!;
    if (!this.#isEscaped) return stepsNamed(steps, this.#bytes, start + 1, end - start - 2);
    const name = encodeUtf8(this.#unescape(start, end));
    return stepsNamed(steps, name, 0, name.length);
  }

  #matchIndex(index: number, depth: number): number {
    let mask = 0;
    for (const step of this.#pointers.steps[depth]!)
      if (step.index === ANY_INDEX || step.index === index) mask |= step.bit;
    return mask;
  }

  #string(start: number): number {
    const bytes = this.#bytes;
    this.#isEscaped = false;
    for (let at = skipPlain(bytes, start + 1); at < bytes.length; at = skipPlain(bytes, at)) {
      const byte = bytes[at]!;
      if (byte === QUOTE) return at + 1;
      this.#isEscaped ||= byte === BACKSLASH;
      at = byte === BACKSLASH ? scanEscape(bytes, at) : scanMultibyte(bytes, at);
      if (at === INVALID) break;
    }
    return INVALID;
  }

  #unescape(start: number, end: number): string {
    const text = textOf(this.#bytes, start + 1, end - 1);
    return this.#isEscaped ? String(JSON.parse(`"${text}"`)).replace(/\p{Cs}/gu, '\ufffd') : text;
  }
}

/** Lookup table with 1 for each byte that needs no decoding in a string: unescaped ASCII. */
const IS_PLAIN = Uint8Array.from({ length: 256 }, (_, byte) =>
  byte >= 0x20 && byte < 0x80 && byte !== QUOTE && byte !== BACKSLASH ? 1 : 0,
);

/** Skips unescaped ASCII. Strings make up most of an event, so this loop is kept minimal. */
export function skipPlain(bytes: Uint8Array, start: number): number {
  const { length } = bytes;
  let at = start;
  while (at < length && IS_PLAIN[bytes[at]!] === 1) at++;
  return at;
}

/**
 * Maximum length of a text to decode in a loop, which is faster than `TextDecoder` for short texts.
 */
const SHORT_TEXT_MAX = 64;

function textOf(bytes: Uint8Array, from: number, to: number): string {
  const codes: number[] = [];
  if (to - from <= SHORT_TEXT_MAX)
    for (let at = from; at < to && bytes[at]! < 0x80; at++) codes.push(bytes[at]!);
  return codes.length === to - from
    ? String.fromCharCode(...codes)
    : decoder.decode(bytes.subarray(from, to));
}

function stepsNamed(steps: readonly Step[], bytes: Uint8Array, at: number, length: number): number {
  let mask = 0;
  for (const { name, bit } of steps)
    if (name.length === length && scanLiteral(bytes, at, name) !== INVALID) mask |= bit;
  return mask;
}

export function skipSpace(bytes: Uint8Array, start: number): number {
  let at = start;
  for (; at < bytes.length; at++) {
    const byte = bytes[at]!;
    if (byte > 0x20 || (byte !== 0x20 && byte !== 0x0a && byte !== 0x0d && byte !== 0x09)) break;
  }
  return at;
}

export function scanLiteral(bytes: Uint8Array, at: number, literal: Uint8Array): number {
  for (let i = 0; i < literal.length; i++) if (bytes[at + i] !== literal[i]) return INVALID;
  return at + literal.length;
}

/** Scans a boolean or a number. */
export function scanUnquoted(bytes: Uint8Array, start: number): number {
  if (bytes[start] === TRUE[0]) return scanLiteral(bytes, start, TRUE);
  if (bytes[start] === FALSE[0]) return scanLiteral(bytes, start, FALSE);
  let at = bytes[start] === MINUS ? start + 1 : start;
  at = bytes[at] === ZERO ? at + 1 : scanDigits(bytes, at);
  if (at !== INVALID && bytes[at] === DOT) at = scanDigits(bytes, at + 1);
  const hasExponent = at !== INVALID && (bytes[at] === 0x45 || bytes[at] === 0x65);
  if (!hasExponent) return at;
  return scanDigits(bytes, bytes[at + 1] === PLUS || bytes[at + 1] === MINUS ? at + 2 : at + 1);
}

function scanDigits(bytes: Uint8Array, start: number): number {
  let at = start;
  while (at < bytes.length && bytes[at]! >= ZERO && bytes[at]! <= ZERO + 9) at++;
  return at > start ? at : INVALID;
}

export function scanEscape(bytes: Uint8Array, at: number): number {
  const letter = bytes[at + 1] ?? 0;
  if (letter !== 0x75) return SHORT_ESCAPES.includes(letter) ? at + 2 : INVALID;
  for (let i = 2; i < 6; i++) if (!HEX_DIGITS.includes(bytes[at + i] ?? 0)) return INVALID;
  return at + 6;
}

function scanMultibyte(bytes: Uint8Array, at: number): number {
  const lead = bytes[at]!;
  if (lead < 0xc2 || lead > 0xf4) return INVALID;
  const length = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
  for (let i = 1; i < length; i++) if (((bytes[at + i] ?? 0) & 0xc0) !== 0x80) return INVALID;
  const second = bytes[at + 1]!;
  const isOverlong = (lead === 0xe0 && second < 0xa0) || (lead === 0xf0 && second < 0x90);
  const isOutOfRange = (lead === 0xed && second >= 0xa0) || (lead === 0xf4 && second >= 0x90);
  return isOverlong || isOutOfRange ? INVALID : at + length;
}
