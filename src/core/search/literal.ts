// Finds one literal in a text, in time that is linear in the text however long the literal is.
//
// A regular expression is fastest, but can compare its whole length at each position. So it finds
// only the start of a long literal, and the Knuth-Morris-Pratt algorithm continues from there.

/** The number of code points that a regular expression may compare at each position. */
const EXPRESSION_CHARS_MAX = 64;

export type Casing = 'exact' | 'any-case';
export type SliceTest = (text: string, start: number, end: number) => boolean;

const ASCII_FOLDS = Array.from({ length: 128 }, (_, code) => String.fromCharCode(code).toUpperCase());
const DOTLESS_I = 0x131;
const widthOf = (code: number): number => (code > 0xffff ? 2 : 1);

/** A key that is equal for code points that a regular expression with the flags `iu` equates. */
function foldCase(code: number): string {
  if (code < ASCII_FOLDS.length) return ASCII_FOLDS[code]!;
  const character = String.fromCodePoint(code);
  return code === DOTLESS_I ? character : character.toLowerCase().toUpperCase();
}

export function expressionOf(text: string, flags: string): RegExp {
  return new RegExp(text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&'), flags);
}

export class Literal {
  /** The length of every occurrence, in UTF-16 code units. */
  readonly length: number;
  /** Finds the first code points, which are all of a short literal. */
  readonly #head: RegExp;
  readonly #keyOf: (code: number) => string | number;
  readonly #keys: readonly (string | number)[];
  /** For each number of matched code points, how many still match after a mismatch. */
  readonly #fallbacks = [0, 0];

  constructor(text: string, casing: Casing) {
    const characters = Array.from(text);
    const head = characters.slice(0, EXPRESSION_CHARS_MAX).join('');
    this.length = text.length;
    this.#head = expressionOf(head, casing === 'exact' ? 'gu' : 'giu');
    this.#keyOf = casing === 'exact' ? (code) => code : foldCase;
    this.#keys = characters.map((character) => this.#keyOf(character.codePointAt(0)!));
    for (const key of this.#keys.slice(1)) this.#fallbacks.push(this.#advance(this.#fallbacks.at(-1)!, key));
  }

  /** The start of the first occurrence from `from` on that is accepted. Occurrences may overlap. */
  find(text: string, from: number, accepts: (text: string, start: number) => boolean): number | undefined {
    const head = this.#head;
    const count = this.#keys.length;
    for (let at = from; at + this.length <= text.length;) {
      head.lastIndex = at;
      if (!head.test(text)) break;
      at = head.lastIndex;
      for (let matched = Math.min(count, EXPRESSION_CHARS_MAX); ;) {
        if (matched === count && accepts(text, at - this.length)) return at - this.length;
        if (at === text.length) return undefined;
        const code = text.codePointAt(at)!;
        at += widthOf(code);
        matched = this.#advance(matched, this.#keyOf(code));
        if (matched === 0) break;
      }
    }
    return undefined;
  }

  /**
   * Returns a test of whether `text.slice(start, end)` is the literal. Consecutive calls for one
   * text take linear time together, even if their slices overlap. The test retains that text.
   */
  sliceTest(): SliceTest {
    let searched: string | undefined;
    let isStart: Uint8Array;
    function mark(_text: string, start: number): boolean {
      isStart[start] = 1;
      return false;
    }
    return (text, start, end) => {
      if (Math.min(end, text.length) - start !== this.length) return false;
      if (this.#keys.length <= EXPRESSION_CHARS_MAX) {
        this.#head.lastIndex = 0;
        return this.#head.test(text.slice(start, end));
      }
      if (text !== searched) {
        isStart = new Uint8Array(text.length);
        this.find(text, 0, mark);
      }
      // An equal text is kept too, because only identical strings compare in constant time.
      searched = text;
      return isStart[start] === 1;
    };
  }

  #advance(before: number, key: string | number): number {
    let matched = before === this.#keys.length ? this.#fallbacks[before]! : before;
    while (matched > 0 && this.#keys[matched] !== key) matched = this.#fallbacks[matched]!;
    return this.#keys[matched] === key ? matched + 1 : 0;
  }
}
