// Finds text, ignoring case. Each literal of a pattern is found once, so `*` never backtracks.
import { parseDocument } from './document.ts';
import { expressionOf, Literal } from './literal.ts';

/** A range of a text, whose end is exclusive. */
export type TextRange = readonly [start: number, end: number];

/**
 * The texts between a pattern's wildcards. The first is empty if the pattern starts with a
 * wildcard, and the last if it ends with one.
 */
export type Literals = readonly string[];

/** The unit of text that a match must not split at either end, unless a wildcard is at that end. */
export type Unit = 'character' | 'word' | 'identifier' | 'value';

/** A compiled pattern, which applies to text in NFC. */
export interface Pattern {
  readonly parts: readonly Part[];
}

interface Part {
  readonly literal: Literal;
  /** True if an occurrence with this start splits no unit at either end. */
  readonly isWhole: (text: string, start: number) => boolean;
}

/** Scripts that put no space between words, so that a name can end anywhere. */
const UNSPACED =
  /[\p{scx=Han}\p{scx=Hira}\p{scx=Kana}\p{sc=Hang}\p{sc=Thai}\p{sc=Lao}\p{sc=Khmr}\p{sc=Mymr}]/u;
const LETTER = String.raw`(?!${UNSPACED.source})[\p{L}\p{M}\p{Nd}]`;
const INSIDE_WORD = new RegExp(`(?<=${LETTER})(?=${LETTER})`, 'uy');
const WORD_CHAR = String.raw`(?!${UNSPACED.source})[\p{L}\p{M}\p{Nd}_]`;
/**
 * Matches a colon that joins the groups of an IPv6 address, a MAC address or a time, but not an
 * IPv4 address and its port.
 */
const GROUP_COLON = /(?<=(?:(?<![\w.])|\dT)[\da-f]{1,4}:?):(?=:?[\da-f]{1,4}Z?(?!\w|\.\d+\.))/u;
/**
 * The characters that connect the parts of an identifier. An apostrophe joins O'Neil, but not a
 * possessive. An escape may stand for a letter.
 */
const CONNECTORS = String.raw`(?:[-.+@%]|['’](?!s\b)|\\(?=u[\da-f]{4})|${GROUP_COLON.source}){0,3}`;
/**
 * A position inside an identifier, which consists of word characters and the connectors
 * between them.
 */
const INSIDE_IDENTIFIER = new RegExp(`(?<=${WORD_CHAR}${CONNECTORS})(?=${CONNECTORS}${WORD_CHAR})`, 'iuy');
const CONTEXT_CHARS_MAX = 100;
const OCCURRENCES_MAX = 1_000;
/**
 * Matches the characters that JSON or a quoted value can write with a two-character escape, and
 * other control characters.
 */
const ESCAPABLE = /["'\\/\p{Cc}]/u;
const ESCAPES = /(?:%[\da-fA-F]{2})+|\\u[\da-fA-F]{4}/g;
/** Matches text that decoding or NFC may change. NFC changes no character below U+0300. */
const HAS_OTHER_READING = /%[\da-fA-F]{2}|\\u|[\u0300-\uffff]/;
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** True if the text's other readings, if any, differ only by the two-character escapes of JSON. */
export function isPlain(text: string): boolean {
  return !HAS_OTHER_READING.test(text);
}

/**
 * The readings of a text, each in NFC: as it is, without the escapes of JSON if it is JSON, and
 * then with `%XX` and `\uXXXX` undone once and twice, as for a URL inside a URL. The last reading
 * is the most decoded.
 */
export function readingsOf(text: string): readonly string[] {
  const unescaped = unescapeJson(text);
  if (unescaped === text && isPlain(text)) return [text];
  const once = decode(unescaped);
  return Array.from(new Set([text, unescaped, once, once === unescaped ? once : decode(once)]), normalize);
}

/**
 * Undoes JSON escapes, but only if the text is JSON. In any other text, this would damage
 * CORP\rsmith and "C:\temp".
 */
function unescapeJson(text: string): string {
  if (!text.includes('\\') || !/^\s*[[{]/.test(text) || parseDocument(text).length === 0) return text;
  return text.replace(/\\(?:u.{4}|.)/g, (escape) => String(JSON.parse(`"${escape}"`)));
}

function decode(text: string): string {
  return text.replace(ESCAPES, (escape) =>
    escape.startsWith('%')
      ? decoder.decode(Uint8Array.from(escape.slice(1).split('%'), (hex) => parseInt(hex, 16)))
      : String.fromCharCode(parseInt(escape.slice(2), 16)),
  );
}

/**
 * Converts text to NFC. NFC sorts adjacent marks in quadratic time, so a joiner ends each long run,
 * as in UAX #15.
 */
function normalize(text: string): string {
  return text.replace(/\p{M}{30}(?=\p{M})/gu, '$&\u034f').normalize();
}

/** Compiles a literal that is found in any case, in text that is in NFC. */
export function compileLiteral(text: string): Literal {
  return new Literal(normalize(text), 'any-case');
}

/** A global expression that finds the last code points of every occurrence of a literal. */
export function suffixExpression(text: string, charsMax: number): RegExp {
  return expressionOf(Array.from(normalize(text)).slice(-charsMax).join(''), 'giu');
}

function partOf(literal: Literal, start: Unit, end: Unit): Part {
  return {
    literal,
    isWhole: (text, at) => !splits(start, text, at) && !splits(end, text, at + literal.length),
  };
}

export function compilePattern(literals: Literals, unit: Unit): Pattern {
  const unitIf = (isEnd: boolean) => (isEnd ? unit : 'character');
  return {
    parts: literals.flatMap((literal, i) =>
      literal === ''
        ? []
        : partOf(compileLiteral(literal), unitIf(i === 0), unitIf(i === literals.length - 1)),
    ),
  };
}

/** Text that a payload must contain to be worth parsing. */
export interface Needle {
  readonly pattern: Pattern;
  readonly isEscapable: boolean;
}

export function needleOf(literals: Literals): Needle {
  return { pattern: compilePattern(literals, 'character'), isEscapable: ESCAPABLE.test(literals.join('')) };
}

/** False if the text lacks the needle, however often it is unescaped. */
export function mayHold(text: string, { pattern, isEscapable }: Needle): boolean {
  return fits(pattern, text) || !isPlain(text) || (isEscapable && text.includes('\\'));
}

/** True if this position is inside a unit. */
export function splits(unit: Unit, text: string, at: number): boolean {
  if (unit === 'character' || at === 0 || at === text.length) return false;
  if (unit === 'value') return true;
  const inside = unit === 'word' ? INSIDE_WORD : INSIDE_IDENTIFIER;
  inside.lastIndex = at;
  return inside.test(text);
}

function find({ literal, isWhole }: Part, text: string, from: number): TextRange | undefined {
  const start = literal.find(text, from, isWhole);
  return start === undefined ? undefined : [start, start + literal.length];
}

export function fits({ parts }: Pattern, text: string): boolean {
  let at = 0;
  for (const part of parts) {
    const found = find(part, text, at);
    if (!found) return false;
    at = found[1];
  }
  return true;
}

/** The positions of the literals in successive matches. */
export function locate({ parts }: Pattern, text: string, matchesMax: number): readonly TextRange[] {
  const ranges: TextRange[] = [];
  for (let matches = 0; matches < matchesMax; matches++) {
    for (const part of parts) {
      const found = find(part, text, ranges.at(-1)?.[1] ?? 0);
      if (!found) return ranges.slice(0, matches * parts.length);
      ranges.push(found);
    }
  }
  return ranges;
}

/** Extends the occurrences that start or end inside an identifier to its ends. */
export function longerIdentifiers(pattern: Pattern, text: string): readonly string[] {
  return locate(pattern, text, OCCURRENCES_MAX).flatMap(([start, end]) => {
    let from = start;
    let to = end;
    while (start - from < CONTEXT_CHARS_MAX && splits('identifier', text, from)) from--;
    while (to - end < CONTEXT_CHARS_MAX && splits('identifier', text, to)) to++;
    // The letter before the occurrence may be an escape, as in Dear\nAnn.
    if (from === start - 1 && text[from - 1] === '\\') from--;
    return from < start || to > end ? text.slice(from, to) : [];
  });
}
