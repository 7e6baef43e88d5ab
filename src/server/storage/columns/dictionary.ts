// The distinct values of a column, in pages. A page is a single string, so one regular expression
// finds the few values that are worth testing.
//
//   page       = integers(descriptor of each value) ‖ text ‖ u32 offset of the text
//   descriptor = 2 × length in UTF-16 code units + flag(irregular)
//   text       = the values in the order of their codes, joined by `SEPARATOR`, in UTF-8
//
// A value's code is its position in the whole dictionary. A value is irregular if a search can find
// text in it that it does not contain as written: `a%20b` also has the reading `a b`. The regular
// expression cannot rule out such a value, so it is always tested.
import { isPlain, readingsOf } from '../../../core/search/pattern.ts';
import { bytesOf, decodeIntegers, encodeIntegers, IntegerList, type Integers } from './numbers.ts';

/** A search for a rare word inflates about this much for each occurrence. */
export const PAGE_CHARS = 64 * 1024;
/** Keeps the words of adjacent values apart. Values can contain it too. */
const SEPARATOR = '\n';
const OFFSET_BYTES = 4;

/**
 * The word filter has this word for each page with an escape. A search for a part of a value, such
 * as a field in a log line, must read those pages, because escapes can hide the words of that part.
 */
export const ESCAPE_MARKER = 'qedescapemarker';

/** True if undoing escapes, or Unicode normalization, may change the text. */
function isIrregular(text: string): boolean {
  return text.includes('\\') || !isPlain(text);
}

const descriptorOf = (length: number, irregular: boolean): number => 2 * length + Number(irregular);
const lengthIn = (descriptor: number): number => descriptor >> 1;
const isMarkedIrregular = (descriptor: number): boolean => descriptor % 2 === 1;

/** A page ends with the value that takes it to `pageChars`. */
export function* splitIntoPages(values: Iterable<string>, pageChars: number): Generator<string[]> {
  let page: string[] = [];
  let chars = 0;
  for (const value of values) {
    page.push(value);
    chars += value.length + SEPARATOR.length;
    if (chars < pageChars) continue;
    yield page;
    page = [];
    chars = 0;
  }
  if (page.length > 0) yield page;
}

interface EncodedPage {
  readonly bytes: Uint8Array;
  /** For the word filter: every form of the values in which a search can find a word. */
  readonly readings: string;
}

export function encodePage(values: readonly string[]): EncodedPage {
  const text = values.join(SEPARATOR);
  // For most pages, this one test saves a test of each value.
  const hasIrregular = isIrregular(text);
  const hasEscape = hasIrregular && /[\\%]/.test(text);
  const readings = hasEscape ? [text, ESCAPE_MARKER] : [text];
  const descriptors = new IntegerList();
  for (const value of values) {
    const irregular = hasIrregular && isIrregular(value);
    if (irregular) readings.push(...readingsOf(value).filter((reading) => reading !== value));
    descriptors.push(descriptorOf(value.length, irregular));
  }
  const head = encodeIntegers(descriptors.items());
  const bytes = Buffer.concat([head, Buffer.from(text), new Uint8Array(OFFSET_BYTES)]);
  bytes.writeUInt32BE(head.length, bytes.length - OFFSET_BYTES);
  return { bytes, readings: readings.join(SEPARATOR) };
}

export class Page {
  readonly #descriptors: Integers;
  readonly #text: string;

  constructor(encoded: Uint8Array) {
    const bytes = bytesOf(encoded);
    const textEnd = bytes.length - OFFSET_BYTES;
    const textStart = bytes.readUInt32BE(textEnd);
    this.#descriptors = decodeIntegers(bytes.subarray(0, textStart));
    this.#text = bytes.toString('utf8', textStart, textEnd);
  }

  /**
   * Visits the values with their codes. It may skip those whose entry in `wanted` is 0, and those
   * of which no reading contains `needle`, a global expression.
   */
  forEach(
    firstCode: number,
    wanted: Integers | undefined,
    needle: RegExp | undefined,
    visit: (value: string, code: number) => void,
  ): void {
    const descriptors = this.#descriptors;
    const occurrences = needle && new Occurrences(needle, this.#text);
    let start = 0;
    for (let i = 0; i < descriptors.length; i++) {
      const code = firstCode + i;
      const descriptor = descriptors[i]!;
      const end = start + lengthIn(descriptor);
      const isWanted = !wanted || wanted[code] !== 0;
      if (isWanted) {
        const mayMatch = !occurrences || isMarkedIrregular(descriptor) || occurrences.startsIn(start, end);
        if (mayMatch) visit(this.#text.slice(start, end), code);
      }
      start = end + SEPARATOR.length;
    }
  }
}

/** Finds a needle in ascending ranges of a text, in one pass. */
class Occurrences {
  readonly #needle: RegExp;
  readonly #text: string;
  /** The start of the occurrence that was found last. Undefined before the first search. */
  #found: number | undefined;
  /** True once a search has reached the end of the text. */
  #isExhausted = false;

  constructor(needle: RegExp, text: string) {
    this.#needle = needle;
    this.#text = text;
  }

  startsIn(start: number, end: number): boolean {
    if (this.#isExhausted) return false;
    if (this.#found === undefined || this.#found < start) {
      this.#needle.lastIndex = start;
      const match = this.#needle.exec(this.#text);
      if (!match) {
        this.#isExhausted = true;
        return false;
      }
      this.#found = match.index;
    }
    return this.#found < end;
  }
}
