// The distinct values of a column, in pages. A page is a single string, so one regular expression
// finds the few values that are worth testing.
//
//   page = integers(2 × length + flag(irregular) of each value) ‖ text ‖ u32 offset of the text
import { isPlain, readingsOf } from '../../search/pattern.ts';
import { bytesOf, decodeIntegers, encodeIntegers, IntegerList, type Integers } from './numbers.ts';

/** A search for a rare word inflates about this much for each occurrence. */
export const PAGE_CHARS = 64 * 1024;
/** Keeps the words of adjacent values apart. Values can contain it too. */
const SEPARATOR = '\n';

/** The word filter has this word for each page with an escape. */
export const ESCAPE_MARKER = 'qedescapemarker';

/** True if escapes or normalization may let it match text that it does not contain as written. */
function isIrregular(text: string): boolean {
  return text.includes('\\') || !isPlain(text);
}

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

/** `readings` has every form of the values in which a search can find a word. */
export function encodePage(values: readonly string[]): { bytes: Uint8Array; readings: string } {
  const text = values.join(SEPARATOR);
  const hasIrregular = isIrregular(text);
  const readings = hasIrregular && /[\\%]/.test(text) ? [text, ESCAPE_MARKER] : [text];
  const lengths = new IntegerList();
  for (const value of values) {
    const flag = hasIrregular && isIrregular(value) ? 1 : 0;
    if (flag === 1) readings.push(...readingsOf(value).filter((reading) => reading !== value));
    lengths.push(2 * value.length + flag);
  }
  const head = encodeIntegers(lengths.items());
  const bytes = Buffer.concat([head, Buffer.from(text), new Uint8Array(4)]);
  bytes.writeUInt32BE(head.length, bytes.length - 4);
  return { bytes, readings: readings.join(SEPARATOR) };
}

export class Page {
  readonly #lengths: Integers;
  readonly #text: string;

  constructor(encoded: Uint8Array) {
    const bytes = bytesOf(encoded);
    const textAt = bytes.readUInt32BE(bytes.length - 4);
    this.#lengths = decodeIntegers(bytes.subarray(0, textAt));
    this.#text = bytes.toString('utf8', textAt, bytes.length - 4);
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
    const lengths = this.#lengths;
    const text = this.#text;
    let needleAt = -1;
    for (let i = 0, start = 0, end; i < lengths.length; i++, start = end + SEPARATOR.length) {
      end = start + (lengths[i]! >> 1);
      if (wanted?.[firstCode + i] === 0) continue;
      if (needle && needleAt < start) {
        needle.lastIndex = start;
        needleAt = needle.exec(text)?.index ?? text.length;
      }
      if (needleAt < end || lengths[i]! % 2 === 1) visit(text.slice(start, end), firstCode + i);
    }
  }
}
