// A set of the rows of one group, as a bitmap. Only `add` and `addAll` change a set.

export class RowSet {
  readonly #words: Int32Array;

  private constructor(words: Int32Array) {
    this.#words = words;
  }

  /** The rows from `start` up to, but excluding, `end`. By default, none. */
  static of(rowCount: number, start = 0, end = 0): RowSet {
    const words = new Int32Array(Math.ceil(rowCount / 32));
    if (start < end) {
      const last = end - 1;
      words.fill(-1, start >> 5, (last >> 5) + 1);
      words[start >> 5]! &= -1 << (start & 31);
      words[last >> 5]! &= -1 >>> (31 - (last & 31));
    }
    return new RowSet(words);
  }

  add(row: number): void {
    this.#words[row >> 5]! |= 1 << (row & 31);
  }

  addAll(other: RowSet): void {
    const words = this.#words;
    for (let i = 0; i < words.length; i++) words[i]! |= other.#words[i]!;
  }

  has(row: number): boolean {
    return (this.#words[row >> 5]! & (1 << (row & 31))) !== 0;
  }

  and(other: RowSet): RowSet {
    const words = this.#words.slice();
    for (let i = 0; i < words.length; i++) words[i]! &= other.#words[i]!;
    return new RowSet(words);
  }

  or(other: RowSet): RowSet {
    const union = new RowSet(this.#words.slice());
    union.addAll(other);
    return union;
  }

  without(other: RowSet): RowSet {
    const words = this.#words.slice();
    for (let i = 0; i < words.length; i++) words[i]! &= ~other.#words[i]!;
    return new RowSet(words);
  }

  /** The rows whose number in `numbers` is within these inclusive bounds. */
  between(numbers: Float64Array, least: number, greatest: number): RowSet {
    const found = RowSet.of(numbers.length);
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
