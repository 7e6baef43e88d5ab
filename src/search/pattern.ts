// Case-insensitive patterns with `*`. Each literal is found once, so matching never backtracks.

/** The end is exclusive. */
export type Range = readonly [start: number, end: number];

export interface Pattern {
  /** The text between the wildcards. It is empty before a leading one and after a trailing one. */
  readonly literals: readonly string[];
  readonly expressions: readonly RegExp[];
}

/** Excludes the scripts without case, many of which put no space between words. */
const WORD_CHAR = /[\p{Cased}\p{Nd}]/u;

export function compilePattern(literals: readonly string[]): Pattern {
  return { literals, expressions: compile(literals, '^', '$') };
}

/** Matches anywhere, but without a wildcard not inside a longer word. The text must be in NFC. */
export function compileWords(literals: readonly string[]): Pattern {
  const normal = literals.map((literal) => literal.normalize());
  const before = WORD_CHAR.test(normal[0]!.charAt(0)) ? `(?<!${WORD_CHAR.source})` : '';
  const after = WORD_CHAR.test(normal.at(-1)!.slice(-1)) ? `(?!${WORD_CHAR.source})` : '';
  return { literals: normal, expressions: compile(normal, before, after) };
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
