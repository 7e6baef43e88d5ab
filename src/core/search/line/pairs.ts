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
  /** The word before the separator. Empty if no word directly precedes it, as in `sshd[1]: x`. */
  readonly name: string;
  readonly value: string;
  readonly isQuoted: boolean;
  /** The text that has the pair, and the positions of its separator and value there. */
  readonly text: string;
  readonly separator: number;
  readonly start: number;
}

/**
 * Maximum number of values that may end at one position. Without a limit, the values of `a=a=a=…`
 * would have quadratic total size.
 */
const OVERLAPS_MAX = 8;

/**
 * Matches a separator, which never follows white space. The colons of `https://` and `C:\` are not
 * separators.
 */
const SEPARATOR = /(?<=\S)(?:=| = |"?:(?!\/\/|\\)[ \t]{0,8})/g;
/** Captures the word that ends at `lastIndex`. */
const WORD_BEFORE = /(?<=([\p{L}\p{M}\p{Nd}_.@-]*))/uy;
/**
 * Matches the end of an unquoted value: white space, a delimiter, the `|` before another pair as in
 * `a=1|b=2`, or the end.
 */
const END_OF_UNQUOTED = /[\s"',;&)\]}]|\|[\w.-]{1,64}=|$/g;
/** Matches the final punctuation of `from=ann.`, but not of `dir=..` or `net=fe80::`. */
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

/**
 * The position of the closing quote, if any. The scan fails at most once per kind of quote, because
 * a later opening quote would have closed this one.
 */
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

/**
 * The word before a separator, without leading dots and hyphens: the name in `--user=ann` is
 * `user`.
 */
function nameBefore(text: string, separator: number): string {
  WORD_BEFORE.lastIndex = separator;
  const word = WORD_BEFORE.exec(text)![1]!;
  return word.replace(/^[.-]+/, '');
}

/**
 * Reads unquoted values at ascending positions. A value inside another shares its end, which is
 * therefore found only once.
 */
class UnquotedValues {
  readonly #text: string;
  /** The end of the last value, and how many values have ended there. */
  #end = 0;
  #overlaps = 0;

  constructor(text: string) {
    this.#text = text;
  }

  /** Reads the value at `start`. Undefined if it is empty, or inside too many other values. */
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
