// Case-insensitive patterns with `*`. Each literal is found once, so matching never backtracks.

/** The end is exclusive. */
export type Range = readonly [start: number, end: number];

export interface Pattern {
  /** The text between the wildcards. It is empty before a leading one and after a trailing one. */
  readonly literals: readonly string[];
  readonly expressions: readonly RegExp[];
}

/** These scripts do not separate a name from the next word, so it can end anywhere. */
const UNSPACED =
  /[\p{scx=Han}\p{scx=Hira}\p{scx=Kana}\p{sc=Hang}\p{sc=Thai}\p{sc=Lao}\p{sc=Khmr}\p{sc=Mymr}]/u;
const WORD_CHAR = String.raw`(?!${UNSPACED.source})[\p{L}\p{M}\p{Nd}_]`;
/**
 * Joins the groups of an IPv6 address, a MAC address or a time, but not an IPv4 address
 * and its port.
 */
const GROUP_COLON = /(?<=(?:(?<![\w.])|\dT)[\da-f]{1,4}:?):(?=:?[\da-f]{1,4}Z?(?!\w|\.\d+\.))/u;
/** An apostrophe joins O'Neil, but not a possessive. */
const CONNECTORS = String.raw`(?:[-.+@%]|['’](?!s\b)|${GROUP_COLON.source}){0,3}`;
/**
 * A position inside an identifier, which consists of word characters and the connectors
 * between them.
 */
const INSIDE = new RegExp(`(?<=${WORD_CHAR}${CONNECTORS})(?=${CONNECTORS}${WORD_CHAR})`, 'iuy');
const CONTEXT_CHARS_MAX = 100;
const OCCURRENCES_MAX = 1_000;

export function compilePattern(literals: readonly string[]): Pattern {
  return { literals, expressions: compile(literals, '^', '$') };
}

/**
 * Matches anywhere, but without a wildcard never a part of an identifier. The text must be
 * in NFC.
 */
export function compileWords(literals: readonly string[]): Pattern {
  const normal = literals.map((literal) => literal.normalize());
  const boundary = `(?!${INSIDE.source})`;
  return { literals: normal, expressions: compile(normal, boundary, boundary) };
}

/** Extends the occurrences that start or end inside an identifier to its ends. */
export function longerIdentifiers(pattern: Pattern, text: string): readonly string[] {
  function isInside(at: number): boolean {
    INSIDE.lastIndex = at;
    return INSIDE.test(text);
  }
  return locate(pattern, text, OCCURRENCES_MAX).flatMap(([start, end]) => {
    let [from, to] = [start, end];
    while (start - from < CONTEXT_CHARS_MAX && isInside(from)) from--;
    while (to - end < CONTEXT_CHARS_MAX && isInside(to)) to++;
    return from < start || to > end ? text.slice(from, to) : [];
  });
}

function compile(literals: readonly string[], before: string, after: string): readonly RegExp[] {
  return literals.flatMap((literal, i) => {
    if (literal === '') return [];
    const escaped = literal.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
    return new RegExp(`${i === 0 ? before : ''}${escaped}${i === literals.length - 1 ? after : ''}`, 'giu');
  });
}

export function fits({ expressions }: Pattern, text: string): boolean {
  let at = 0;
  for (const expression of expressions) {
    expression.lastIndex = at;
    if (!expression.test(text)) return false;
    at = expression.lastIndex;
  }
  return true;
}

/** The positions of the literals in successive matches. */
export function locate({ expressions }: Pattern, text: string, matchesMax: number): readonly Range[] {
  const ranges: Range[] = [];
  for (let matches = 0; matches < matchesMax; matches++) {
    for (const expression of expressions) {
      expression.lastIndex = ranges.at(-1)?.[1] ?? 0;
      const found = expression.exec(text);
      if (!found) return ranges.slice(0, matches * expressions.length);
      ranges.push([found.index, expression.lastIndex]);
    }
  }
  return ranges;
}
