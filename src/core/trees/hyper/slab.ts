// Records of a fixed number of 32-bit words, in chunks of typed arrays. Nothing is copied when they
// grow, and the garbage collector has no objects to visit.
//
// Supports an incremental point-in-time copy using copy-on-write: a modified record's old content
// is saved until its piece has been copied.

/**
 * The base-2 logarithm of the number of records in a chunk. A chunk is large enough for huge pages
 * where the system offers them. Untouched parts take no memory.
 */
const CHUNK_BITS = 17;
const CHUNK = 1 << CHUNK_BITS;
const CHUNK_MASK = CHUNK - 1;
/**
 * The first chunk starts with this many records and grows once, because tests make many small
 * trees.
 */
const FIRST = 1 << 12;
/** The number of records in a piece of a copy. Copying a piece takes about a millisecond. */
const PIECE = 1 << 13;

/** Allocator metadata. */
export interface SlabHeader {
  /** The number of records, in use or free. */
  readonly count: number;
  /** Head of the free list, or -1. The first word of each free record points to the next. */
  readonly free: number;
  readonly freeCount: number;
}

/** Fills `to` from word `at` of a piece of a stored copy. Throws if it has no such words. */
export type ReadInPiece = (piece: number, at: number, to: Int32Array) => void;

export const pieceCount = ({ count }: SlabHeader): number => Math.ceil(count / PIECE);

/** Reads single records of a copy, from `firstPiece` on. Each is valid only until the next. */
export function storedRecords(
  words: number,
  firstPiece: number,
  read: ReadInPiece,
): (record: number) => Int32Array {
  const buffer = new Int32Array(words);
  return (record) => {
    read(firstPiece + Math.floor(record / PIECE), (record % PIECE) * words, buffer);
    return buffer;
  };
}

export class Slab {
  /** 32-bit words in a record. */
  readonly words: number;
  #head: SlabHeader = { count: 0, free: -1, freeCount: 0 };
  #chunks: readonly Int32Array[] = [];
  #capacity = 0;
  /** The records from `#copyFrom` up to `#copyEnd` are still to be copied. */
  #copyFrom = 0;
  #copyEnd = 0;
  /** For each piece that is still to be copied, its records that have changed. */
  #saved: (SavedRecords | undefined)[] = [];

  constructor(words: number) {
    this.words = words;
  }

  get head(): SlabHeader {
    return this.#head;
  }

  /** The number of records in use. */
  get used(): number {
    return this.#head.count - this.#head.freeCount;
  }

  /** Allocates a record without clearing it. */
  allocate(): number {
    const { count, free, freeCount } = this.#head;
    if (free >= 0) {
      this.beforeWrite(free);
      this.#head = { count, free: this.chunk(free)[this.at(free)]!, freeCount: freeCount - 1 };
      return free;
    }
    this.#reserve(count + 1);
    this.#head = { count: count + 1, free, freeCount };
    return count;
  }

  /** Frees an unreferenced record. */
  release(record: number): void {
    const { count, free, freeCount } = this.#head;
    this.beforeWrite(record);
    this.chunk(record)[this.at(record)] = free;
    this.#head = { count, free: record, freeCount: freeCount + 1 };
  }

  /** Ensures capacity for `count` records in total. */
  #reserve(count: number): void {
    while (this.#capacity < count) {
      const [first] = this.#chunks;
      const isWhole = first?.length === CHUNK * this.words;
      const chunk = new Int32Array((first ? CHUNK : FIRST) * this.words);
      if (first && !isWhole) chunk.set(first);
      this.#chunks = isWhole ? [...this.#chunks, chunk] : [chunk];
      this.#capacity = first ? this.#chunks.length * CHUNK : FIRST;
    }
  }

  /** The chunk that holds a record, which begins there at the word `at(record)`. */
  chunk(record: number): Int32Array {
    return this.#chunks[record >>> CHUNK_BITS]!;
  }

  at(record: number): number {
    return (record & CHUNK_MASK) * this.words;
  }

  /**
   * Saves a record for a copy in progress. Call this before changing a record that readers may see.
   */
  beforeWrite(record: number): void {
    if (record >= this.#copyEnd || record < this.#copyFrom) return;
    const saved = (this.#saved[Math.floor(record / PIECE)] ??= new SavedRecords(this.words));
    saved.keep(record % PIECE, this.chunk(record), this.at(record));
  }

  /** Bytes used by copy-on-write. */
  get copyOnWriteBytes(): number {
    return this.#saved.reduce((sum, saved) => sum + (saved?.bytes ?? 0), 0);
  }

  /** Starts a copy, abandoning any unfinished one. */
  beginCopy(): void {
    this.#copyFrom = 0;
    this.#copyEnd = this.#head.count;
    this.#saved = Array.from({ length: Math.ceil(this.#copyEnd / PIECE) }, () => undefined);
  }

  /** The pieces of the copy. They share one buffer, so each is valid only until the next. */
  *pieces(): Generator<Int32Array> {
    const buffer = new Int32Array(Math.min(PIECE, this.#copyEnd) * this.words);
    while (this.#copyFrom < this.#copyEnd) {
      const from = this.#copyFrom;
      this.#copyFrom = Math.min(from + PIECE, this.#copyEnd);
      const piece = buffer.subarray(0, (this.#copyFrom - from) * this.words);
      piece.set(this.chunk(from).subarray(this.at(from), this.at(from) + piece.length));
      this.#saved[from / PIECE]?.restore(piece);
      this.#saved[from / PIECE] = undefined;
      yield piece;
    }
  }

  /** Loads a copy into an empty slab. `read` fills each piece, in order. */
  load(head: SlabHeader, read: (piece: Int32Array) => void): void {
    this.#reserve(head.count);
    for (let from = 0; from < head.count; from += PIECE) {
      const count = Math.min(PIECE, head.count - from);
      read(this.chunk(from).subarray(this.at(from), this.at(from) + count * this.words));
    }
    this.#head = head;
  }
}

/** Records of one piece as they were when the copy began. */
class SavedRecords {
  readonly #words: number;
  /** The 1-based index of each saved record, or 0. */
  readonly #numbers = new Uint16Array(PIECE);
  #records: Int32Array;
  #count = 0;

  constructor(words: number) {
    this.#words = words;
    this.#records = new Int32Array(64 * words);
  }

  get bytes(): number {
    return this.#numbers.byteLength + this.#records.byteLength;
  }

  keep(record: number, from: Int32Array, at: number): void {
    if (this.#numbers[record] !== 0) return;
    const words = this.#words;
    const to = this.#count * this.#words;
    if (to === this.#records.length) this.#records = grown(this.#records, 2 * to);
    for (let i = 0; i < words; i++) this.#records[to + i] = from[at + i]!;
    this.#numbers[record] = ++this.#count;
  }

  restore(piece: Int32Array): void {
    const words = this.#words;
    for (let record = 0; record < this.#numbers.length; record++) {
      const from = (this.#numbers[record]! - 1) * words;
      if (from < 0) continue;
      for (let i = 0; i < words; i++) piece[record * words + i] = this.#records[from + i]!;
    }
  }
}

export function bytesOf({ buffer, byteOffset, byteLength }: Int32Array): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}

/**
 * Copies one hash (eight words). Unrolled: a loop is 1.5 times slower, and this runs three times
 * per changed node.
 */
export function copyHash(from: Int32Array, at: number, to: Int32Array, toAt: number): void {
  to[toAt] = from[at]!;
  to[toAt + 1] = from[at + 1]!;
  to[toAt + 2] = from[at + 2]!;
  to[toAt + 3] = from[at + 3]!;
  to[toAt + 4] = from[at + 4]!;
  to[toAt + 5] = from[at + 5]!;
  to[toAt + 6] = from[at + 6]!;
  to[toAt + 7] = from[at + 7]!;
}

const NO_WORDS = new Int32Array(0);

/** A growing list of 32-bit integers that keeps its memory when it is emptied. */
export class Int32List {
  items: Int32Array = NO_WORDS;
  length = 0;

  push(item: number): void {
    if (this.length === this.items.length) this.items = grown(this.items, 2 * this.length || 64);
    this.items[this.length++] = item;
  }
}

export function grown(items: Int32Array, length: number): Int32Array {
  const larger = new Int32Array(length);
  larger.set(items);
  return larger;
}
