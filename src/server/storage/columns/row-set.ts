// A set of the rows of one group, as a bitmap. Most sets of a query have no row or every row, and
// operations on those return an operand. So add only to a set from `create`, while it is new.
import { type Integers } from './numbers.ts';

export class RowSet {
  static readonly NONE: RowSet = new RowSet(new Int32Array(0));

  readonly #words: Int32Array;
  /** True if the set is known to have every row of the group. */
  readonly #isFull: boolean;

  private constructor(words: Int32Array, isFull = false) {
    this.#words = words;
    this.#isFull = isFull;
  }

  /** An empty set with room for so many rows. */
  static create(rowCount: number): RowSet {
    return new RowSet(new Int32Array(Math.ceil(rowCount / 32)));
  }

  /** The rows from `start` up to, but excluding, `end`. */
  static range(rowCount: number, start: number, end: number): RowSet {
    if (start >= end) return RowSet.NONE;
    const last = end - 1;
    const words = new Int32Array(Math.ceil(rowCount / 32)).fill(-1, start >> 5, (last >> 5) + 1);
    words[start >> 5]! &= -1 << (start & 31);
    words[last >> 5]! &= -1 >>> (31 - (last & 31));
    return new RowSet(words, end - start === rowCount);
  }

  add(row: number): void {
    this.#words[row >> 5]! |= 1 << (row & 31);
  }

  /** Adds each row n for which `bits[codes[n]]` is 1. It is the inner loop of most queries. */
  addByCode(codes: Integers, bits: Uint8Array): void {
    const words = this.#words;
    for (let start = 0; start < codes.length; start += 32) words[start >> 5]! |= wordOf(codes, start, bits);
  }

  has(row: number): boolean {
    return ((this.#words[row >> 5] ?? 0) & (1 << (row & 31))) !== 0;
  }

  and(other: RowSet): RowSet {
    if (this === other || this === RowSet.NONE || other.#isFull) return this;
    if (other === RowSet.NONE || this.#isFull) return other;
    const words = this.#words.slice();
    const others = other.#words;
    for (let i = 0; i < words.length; i++) words[i]! &= others[i]!;
    return new RowSet(words);
  }

  or(other: RowSet): RowSet {
    if (this === other || other === RowSet.NONE || this.#isFull) return this;
    if (this === RowSet.NONE || other.#isFull) return other;
    const words = this.#words.slice();
    const others = other.#words;
    for (let i = 0; i < words.length; i++) words[i]! |= others[i]!;
    return new RowSet(words);
  }

  without(other: RowSet): RowSet {
    if (this === RowSet.NONE || other === RowSet.NONE) return this;
    if (this === other || other.#isFull) return RowSet.NONE;
    const words = this.#words.slice();
    const others = other.#words;
    for (let i = 0; i < words.length; i++) words[i]! &= ~others[i]!;
    return new RowSet(words);
  }

  /** The rows whose number in `numbers` is within these inclusive bounds. */
  between(numbers: Float64Array, least: number, greatest: number): RowSet {
    const found = RowSet.create(numbers.length);
    for (let row = 0; row < numbers.length; row++)
      if (numbers[row]! >= least && numbers[row]! <= greatest) found.add(row);
    return this.and(found);
  }

  isEmpty(): boolean {
    const words = this.#words;
    for (let i = 0; i < words.length; i++) if (words[i] !== 0) return false;
    return true;
  }

  count(): number {
    const words = this.#words;
    let count = 0;
    for (let i = 0; i < words.length; i++) if (words[i] !== 0) count += bitCount(words[i]!);
    return count;
  }

  /** Ascending. */
  list(): Uint16Array {
    const words = this.#words;
    const rows = new Uint16Array(this.count());
    for (let i = 0, count = 0; count < rows.length; i++)
      for (let word = words[i]!; word !== 0; word &= word - 1)
        rows[count++] = 32 * i + 31 - Math.clz32(word & -word);
    return rows;
  }
}

/** Adds neighbouring bits, then pairs, then nibbles, then bytes. */
function bitCount(word: number): number {
  const pairs = (word - ((word >>> 1) & 0x55555555)) | 0;
  const nibbles = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333);
  return Math.imul((nibbles + (nibbles >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24;
}

function wordOf(codes: Integers, start: number, bits: Uint8Array): number {
  let word = 0;
  for (let row = Math.min(start + 32, codes.length) - 1; row >= start; row--)
    word = (word << 1) | bits[codes[row]!]!;
  return word;
}
