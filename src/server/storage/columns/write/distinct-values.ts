// Numbers the distinct values of a column, in a hash table over their UTF-8 bytes. A `Map` of
// strings would take a third of a build: each lookup follows pointers all over the heap, and the
// garbage collector copies every new value twice. This table keeps no string, and so no payload.
import { randomFillSync } from 'node:crypto';
import { bytesOf } from '../numbers.ts';

const WORD_BYTES = 4;
const UTF8_BYTES_PER_CHAR_MAX = 3;
/** Ends a value, and fills its last word. It never occurs in UTF-8. */
const PADDING = 0xff;
const GROWTH = 1.5;
/** A slot is a hash, and then the position of a value's words, or `FREE`. */
const SLOT_LENGTH = 2;
const FREE = 0;
/** The share of the slots that may be in use. */
const LOAD_MAX = 2 / 3;

/** The value to look up, as padded UTF-8, so that it is hashed and compared in 32-bit words. */
export class LookupKey {
  words = new Int32Array(0);
  wordCount = 0;
  #bytes = bytesOf(this.words);
  /** A secret random number for each half of each word. */
  #multipliers = new Int32Array(0);

  set(value: string): void {
    const bytesMax = UTF8_BYTES_PER_CHAR_MAX * value.length + WORD_BYTES;
    if (bytesMax > this.#bytes.length) this.#grow(Math.ceil((GROWTH * bytesMax) / WORD_BYTES));
    const bytes = this.#bytes;
    let end = bytes.write(value);
    do bytes[end++] = PADDING;
    while (end % WORD_BYTES !== 0);
    this.wordCount = end / WORD_BYTES;
  }

  /**
   * Multilinear hashing, which is universal: whichever two values a writer chooses, they collide
   * with a probability of at most 2^-17. Seeding an ordinary hash function guarantees nothing.
   */
  hash(): number {
    const { words, wordCount } = this;
    const multipliers = this.#multipliers;
    let sum = 0;
    for (let i = 0; i < wordCount; i++) {
      const low = Math.imul(multipliers[2 * i]!, words[i]! & 0xffff);
      const high = Math.imul(multipliers[2 * i + 1]!, words[i]! >>> 16);
      sum = (sum + low + high) | 0;
    }
    // The low bits select the slot, but only the high bits of the sum depend on the whole value.
    const mixed = Math.imul(sum ^ (sum >>> 16), 0x9e3779b1);
    return mixed ^ (mixed >>> 16);
  }

  /** Because of the padding, no value is a prefix of another. */
  isAt(records: Int32Array, position: number): boolean {
    const { words, wordCount } = this;
    for (let i = 0; i < wordCount; i++) if (records[position + i] !== words[i]) return false;
    return true;
  }

  #grow(wordCount: number): void {
    this.words = new Int32Array(wordCount);
    this.#bytes = bytesOf(this.words);
    const multipliers = randomFillSync(new Int32Array(2 * wordCount));
    multipliers.set(this.#multipliers);
    this.#multipliers = multipliers;
  }
}

export class DistinctValues {
  readonly #key: LookupKey;
  /** For each value: its code, and then its words. */
  #records = new Int32Array(16);
  #recordsEnd = 0;
  /** Open addressing with linear probing. The length is a power of two. */
  #slots = new Int32Array(4 * SLOT_LENGTH);
  #size = 0;

  /** Columns share one key, because it takes a multiple of their longest value. */
  constructor(key: LookupKey) {
    this.#key = key;
  }

  get size(): number {
    return this.#size;
  }

  /** A new value gets the next code, so codes do not depend on the secret. */
  codeOf(value: string): number {
    const key = this.#key;
    key.set(value);
    const hash = key.hash();
    const slots = this.#slots;
    let at = slotAt(slots, hash);
    for (; slots[at + 1] !== FREE; at = slotAt(slots, at + SLOT_LENGTH)) {
      const position = slots[at + 1]!;
      if (slots[at] === hash && key.isAt(this.#records, position)) return this.#records[position - 1]!;
    }
    const code = this.#size++;
    slots[at] = hash;
    slots[at + 1] = this.#append(code, key);
    if (this.#size * SLOT_LENGTH > LOAD_MAX * slots.length) this.#slots = doubled(slots);
    return code;
  }

  /** In the order of their codes. */
  *values(): Generator<string> {
    const bytes = bytesOf(this.#records);
    for (let record = 0; record < this.#recordsEnd;) {
      const start = WORD_BYTES * (record + 1);
      let end = start;
      while (bytes[end] !== PADDING) end++;
      yield bytes.toString('utf8', start, end);
      record = Math.floor(end / WORD_BYTES) + 1;
    }
  }

  /** Returns the position of the words. */
  #append(code: number, { words, wordCount }: LookupKey): number {
    const position = this.#recordsEnd + 1;
    this.#recordsEnd = position + wordCount;
    if (this.#recordsEnd > this.#records.length) {
      const longer = new Int32Array(Math.ceil(GROWTH * this.#recordsEnd));
      longer.set(this.#records);
      this.#records = longer;
    }
    const records = this.#records;
    records[position - 1] = code;
    for (let i = 0; i < wordCount; i++) records[position + i] = words[i]!;
    return position;
  }
}

/** Wraps any number around to the start of a slot. */
function slotAt(slots: Int32Array, number: number): number {
  return number & (slots.length - SLOT_LENGTH);
}

function doubled(old: Int32Array): Int32Array<ArrayBuffer> {
  const slots = new Int32Array(2 * old.length);
  for (let from = 0; from < old.length; from += SLOT_LENGTH) {
    if (old[from + 1] === FREE) continue;
    let at = slotAt(slots, old[from]!);
    while (slots[at + 1] !== FREE) at = slotAt(slots, at + SLOT_LENGTH);
    slots[at] = old[from]!;
    slots[at + 1] = old[from + 1]!;
  }
  return slots;
}
