// Reads the pairs of a log line, such as `user=ann`, in linear time.
//
//   pair      = name separator (quoted | unquoted)
//   name      = letters, digits and `_.@-`, without leading dots and hyphens; it can be empty
//   separator = `=` | ` = ` | (`:` | `":`) and up to eight spaces or tabs
//   quoted    = text between two `"` or two `'`, in which `\` escapes a quote or a backslash
//   unquoted  = one or more characters up to `END_OF_UNQUOTED`, without a single final `.` or `:`
//
// Any text can come between pairs, so the reader finds a separator first, and then looks both ways.
// An unquoted value can contain further pairs: `url=/a?b=c` also has `b=c`. A quoted one cannot.

export interface Pair {
  /** The word before the separator. Empty after other characters, as in `sshd[1]: x`. */
  readonly name: string;
  readonly value: string;
  readonly isQuoted: boolean;
  /** The text that has the pair, and the positions of its separator and value there. */
  readonly text: string;
  readonly separator: number;
  readonly start: number;
}

/** The values that may end at one position. Otherwise those of `a=a=a=…` have a quadratic size. */
const OVERLAPS_MAX = 8;

/** It never follows white space. The colons of `https://` and `C:\` separate nothing. */
const SEPARATOR = /(?<=\S)(?:=| = |"?:(?!\/\/|\\)[ \t]{0,8})/g;
/** Reads backwards from `lastIndex`. */
const WORD_BEFORE = /(?<=([\p{L}\p{M}\p{Nd}_.@-]*))/uy;
/** White space, a delimiter, the `|` before another pair as in `a=1|b=2`, or the end. */
const END_OF_UNQUOTED = /[\s"',;&)\]}]|\|[\w.-]{1,64}=|$/g;
/** That of `from=ann.`, but not of `dir=..` or `net=fe80::`. */
const FINAL_PUNCTUATION = /(?<=[^.:])[.:]$/;

/**
 * Adds to `pairs` those whose values start between `from` and `to`. Returns the position at which
 * to look for the next separator, which is beyond `to` if a quoted value ends there.
 */
export function readPairs(text: string, from: number, to: number, pairs: Pair[]): number {
  const unquoted = new UnquotedValues(text);
  let at = from;
  for (;;) {
    SEPARATOR.lastIndex = at;
    const separator = SEPARATOR.exec(text)?.index;
    const afterSeparator = SEPARATOR.lastIndex;
    if (separator === undefined || afterSeparator >= to) return at;

    // A quote that is never closed is skipped, and the value after it is unquoted.
    const opensQuote = text[afterSeparator] === '"' || text[afterSeparator] === "'";
    const start = opensQuote ? afterSeparator + 1 : afterSeparator;
    const close = opensQuote ? closingQuote(text, afterSeparator) : undefined;
    const isQuoted = close !== undefined;

    const value = isQuoted ? unescapeQuoted(text.slice(start, close)) : unquoted.read(start);
    if (value !== undefined)
      pairs.push({ name: nameBefore(text, separator), value, isQuoted, text, separator, start });
    at = isQuoted ? close + 1 : start;
  }
}

/** Fails at most once for each kind of quote, because the next one to open would close this one. */
function closingQuote(text: string, open: number): number | undefined {
  for (let at = open + 1; at < text.length; at++) {
    if (text[at] === text[open]) return at;
    if (text[at] === '\\') at++;
  }
  return undefined;
}

function unescapeQuoted(text: string): string {
  return text.replace(/\\(["'\\])/g, '$1');
}

/** The name in `--user=ann` is `user`. */
function nameBefore(text: string, separator: number): string {
  WORD_BEFORE.lastIndex = separator;
  const word = WORD_BEFORE.exec(text)![1]!;
  return word.replace(/^[.-]+/, '');
}

/** Reads values at ascending positions. One inside another shares its end, which is found once. */
class UnquotedValues {
  readonly #text: string;
  /** The end of the last value, and how many values have ended there. */
  #end = 0;
  #overlaps = 0;

  constructor(text: string) {
    this.#text = text;
  }

  /** Undefined if the value is empty, or inside too many others. */
  read(start: number): string | undefined {
    if (start > this.#end) {
      END_OF_UNQUOTED.lastIndex = start;
      this.#end = END_OF_UNQUOTED.exec(this.#text)!.index;
      this.#overlaps = 0;
    }
    if (start === this.#end || this.#overlaps === OVERLAPS_MAX) return undefined;
    this.#overlaps += 1;
    return this.#text.slice(start, this.#end).replace(FINAL_PUNCTUATION, '');
  }
}
