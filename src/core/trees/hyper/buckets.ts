// Buckets hold the hyper tree's leaves: up to 6 in memory, plus any evicted to a file.
//
// A bucket is a linked list with one record per in-memory leaf. In a large log, most buckets have
// at most one.
//
//   first record    in-memory leaf count; file, start index, count and checksum of the evicted
//                   leaves; the next record; a leaf
//   next records    the next record; a leaf
//
// The list is unordered, so a leaf can be added without reading the others.
//
// In a latest-wins tree, a leaf in memory shadows an evicted leaf with the same key. The shadowed
// leaf remains part of the bucket's extent and checksum until the next eviction drops it.
import { type QedError } from '../../base/errors.ts';
import { copyWhole, COUNTED_WORDS, isLess, isSameKey, checksumOf, versionOf } from './leaf.ts';
import { type Slab } from './slab.ts';

/** Maximum number of leaves that a bucket holds in memory. */
export const BUCKET_LEAVES = 6;
const FILE_AT = 1;
const FIRST_AT = 2;
const EVICTED_AT = 3;
const SUM_AT = 4;
const NEXT_AT = 5;
const LEAF_AT = 6;

/**
 * Layout of a packed (staged) bucket: the same header; the 1-based index of the new leaf, if adding
 * it is the only change; then the leaves in key order.
 */
const NEW_AT = 5;
const PACKED_LEAVES_AT = 6;
export const PACKED_WORDS = PACKED_LEAVES_AT + BUCKET_LEAVES * COUNTED_WORDS;

/** Words in a record of a bucket. */
export const recordWords = (stride: number): number => LEAF_AT + stride;

/** Leaves of one bucket that are in a file, in key order. */
export interface EvictedLeaves {
  readonly file: number;
  readonly first: number;
  readonly count: number;
  /** The sum of the leaves' checksums. */
  readonly sum: number;
}

/** Reads leaves that do not fit into memory. */
export interface LeafFiles {
  readonly read: (file: number, first: number, count: number, to: Int32Array) => void;
  /** Marks a file as corrupt and returns the error to throw. */
  readonly corrupt: (file: number, why: string) => QedError;
}

/** A cursor over the leaves of an eviction: see `Eviction` in evict.ts. */
export interface Collected {
  readonly leaves: Int32Array;
  readonly shadowed: Int32Array;
  next: number;
}

export class Buckets {
  /** The number of leaves in memory, over all buckets. */
  inMemory = 0;
  readonly #stride: number;
  readonly #records: Slab;
  readonly #files: LeafFiles;
  readonly #packed = new Int32Array(PACKED_WORDS);

  constructor(records: Slab, files: LeafFiles) {
    this.#stride = records.words - LEAF_AT;
    this.#records = records;
    this.#files = files;
  }

  allocate(): number {
    const bucket = this.#records.allocate();
    this.#records.chunk(bucket)[this.#records.at(bucket)] = 0;
    return bucket;
  }

  release(bucket: number): void {
    this.inMemory -= this.count(bucket);
    this.#releaseRow(bucket, Math.max(1, this.count(bucket)));
  }

  #releaseRow(first: number, count: number): void {
    for (let record = first, left = count; left > 0; left--) {
      const next = this.#next(record);
      this.#records.release(record);
      record = next;
    }
  }

  #next(record: number): number {
    return this.#records.chunk(record)[this.#records.at(record) + NEXT_AT]!;
  }

  /**
   * Visits each record of a bucket except the first. `visit` runs before the record is read, so it
   * can validate the record's number.
   */
  forEachLaterRecord(bucket: number, visit: (record: number) => void): void {
    for (let record = bucket, left = this.count(bucket); left > 1; left--) {
      record = this.#next(record);
      visit(record);
    }
  }

  /** How many leaves a bucket has in memory. */
  count(bucket: number): number {
    return this.#records.chunk(bucket)[this.#records.at(bucket)]!;
  }

  /**
   * `sample(bucket)` holds a representative leaf at offset `sampleAt(bucket)`. It is the first
   * in-memory leaf, and remains readable after all leaves are evicted.
   */
  sample(bucket: number): Int32Array {
    return this.#records.chunk(bucket);
  }

  sampleAt(bucket: number): number {
    return this.#records.at(bucket) + LEAF_AT;
  }

  /** Copies the leaves that are in memory, in key order, and returns how many there are. */
  read(bucket: number, to: Int32Array, toAt: number): number {
    const count = this.count(bucket);
    const end = toAt + count * this.#stride;
    let record = bucket;
    for (let next = toAt; next < end; next += this.#stride) {
      const words = this.#records.chunk(record);
      const at = this.#records.at(record);
      let offset = next;
      for (; offset > toAt && isLess(words, at + LEAF_AT, to, offset - this.#stride); offset -= this.#stride)
        copyWhole(this.#stride, to, offset - this.#stride, to, offset);
      copyWhole(this.#stride, words, at + LEAF_AT, to, offset);
      record = words[at + NEXT_AT]!;
    }
    return count;
  }

  /** Overwrites a bucket with the packed bucket in `from`. */
  write(bucket: number, from: Int32Array, fromAt: number): void {
    const records = this.#records;
    records.beforeWrite(bucket);
    this.inMemory += from[fromAt]! - this.count(bucket);
    const before = Math.max(1, this.count(bucket));
    const count = Math.max(1, from[fromAt]!);
    const words = records.chunk(bucket);
    const at = records.at(bucket);
    for (let i = 0; i < NEXT_AT; i++) words[at + i] = from[fromAt + i]!;
    const added = from[fromAt + NEW_AT]!;
    if (added > 0) {
      this.#add(bucket, from, packedLeafAt(this.#stride, fromAt, added - 1));
      return;
    }
    // Reuse the list's records.
    let record = bucket;
    for (let i = 0; ; i++) {
      copyWhole(
        this.#stride,
        from,
        packedLeafAt(this.#stride, fromAt, i),
        records.chunk(record),
        records.at(record) + LEAF_AT,
      );
      if (i + 1 === count) break;
      const isThere = i + 1 < before;
      const next = isThere ? this.#next(record) : records.allocate();
      if (isThere) records.beforeWrite(next);
      else records.chunk(record)[records.at(record) + NEXT_AT] = next;
      record = next;
    }
    if (count < before) this.#releaseRow(this.#next(record), before - count);
  }

  #add(bucket: number, from: Int32Array, leafAt: number): void {
    const records = this.#records;
    const record = records.allocate();
    const words = records.chunk(record);
    const at = records.at(record);
    copyWhole(this.#stride, from, leafAt, words, at + LEAF_AT);
    words[at + NEXT_AT] = this.#next(bucket);
    records.chunk(bucket)[records.at(bucket) + NEXT_AT] = record;
  }

  evicted(bucket: number): EvictedLeaves {
    const words = this.#records.chunk(bucket);
    const at = this.#records.at(bucket);
    return {
      file: words[at + FILE_AT]!,
      first: words[at + FIRST_AT]!,
      count: words[at + EVICTED_AT]!,
      sum: words[at + SUM_AT]!,
    };
  }

  evictedCount(bucket: number): number {
    return this.#records.chunk(bucket)[this.#records.at(bucket) + EVICTED_AT]!;
  }

  /** Reads the leaves that a bucket has in a file. */
  readEvicted(bucket: number, to: Int32Array): void {
    const { file, first, count, sum } = this.evicted(bucket);
    this.#files.read(file, first, count, to);
    let found = 0;
    for (let i = 0; i < count; i++) found = (found + checksumOf(this.#stride, to, i * this.#stride)) | 0;
    if (found !== sum)
      throw this.#files.corrupt(file, `leaves ${first} to ${first + count - 1} have changed`);
  }

  /**
   * Records that the bucket's evicted leaves and its collected leaves are now in `file` at index
   * `first`, and returns their count. Leaves added or replaced since the collection stay in memory.
   */
  moved(bucket: number, collected: Collected, file: number, first: number): number {
    const { leaves, shadowed } = collected;
    const packed = this.#packed;
    const count = this.read(bucket, packed, PACKED_LEAVES_AT);
    if (count === 0)
      copyWhole(this.#stride, this.sample(bucket), this.sampleAt(bucket), packed, PACKED_LEAVES_AT);
    let { sum, count: evicted } = this.evicted(bucket);
    let kept = 0;
    for (let i = 0; i < count; i++) {
      const at = packedLeafAt(this.#stride, 0, i);
      const from = collected.next * this.#stride;
      if (from < leaves.length && isSameKey(packed, at, leaves, from)) {
        evicted += 1 - shadowed[2 * collected.next]!;
        sum = (sum + checksumOf(this.#stride, leaves, from) - shadowed[2 * collected.next + 1]!) | 0;
        collected.next += 1;
        if (versionOf(packed, at) === versionOf(leaves, from)) continue;
      }
      copyWhole(this.#stride, packed, at, packed, packedLeafAt(this.#stride, 0, kept++));
    }
    packHeader(packed, 0, kept, { file, first, count: evicted, sum });
    this.write(bucket, packed, 0);
    return evicted;
  }

  /**
   * Merges two sibling buckets into `kept` and frees the other. Returns false if the leaves do
   * not fit or are not adjacent in one file.
   */
  coalesce(kept: number, left: number, right: number, limit: number): boolean {
    const before = this.evicted(left);
    const after = this.evicted(right);
    const fresh = this.count(left) + this.count(right);
    const count = before.count + after.count;
    const areNeighbours = before.file === after.file && before.first + before.count === after.first;
    if (!areNeighbours || 2 * fresh > BUCKET_LEAVES || 2 * (fresh + count) > limit) return false;
    const packed = this.#packed;
    // The first slot holds a representative leaf even if all are evicted.
    copyWhole(this.#stride, this.sample(left), this.sampleAt(left), packed, PACKED_LEAVES_AT);
    const fromLeft = this.read(left, packed, PACKED_LEAVES_AT);
    this.read(right, packed, packedLeafAt(this.#stride, 0, fromLeft));
    packHeader(packed, 0, fresh, { ...before, count, sum: (before.sum + after.sum) | 0 });
    this.write(kept, packed, 0);
    this.release(kept === left ? right : left);
    return true;
  }
}

/** Writes the header of a packed bucket. */
export function packHeader(
  words: Int32Array,
  at: number,
  inMemory: number,
  evicted: EvictedLeaves,
  added = 0,
): void {
  words[at + NEW_AT] = added;
  words[at] = inMemory;
  words[at + FILE_AT] = evicted.file;
  words[at + FIRST_AT] = evicted.first;
  words[at + EVICTED_AT] = evicted.count;
  words[at + SUM_AT] = evicted.sum;
}

/** Packs a bucket whose records are stored in a copy. False if its size is invalid. */
export function packStored(
  stride: number,
  readRecord: (record: number) => Int32Array,
  bucket: number,
  packed: Int32Array,
): boolean {
  let record = readRecord(bucket);
  const count = record[0]!;
  const evicted = record[EVICTED_AT]!;
  if (count < 0 || count > BUCKET_LEAVES || evicted < 0 || count + evicted === 0) return false;
  for (let i = 0; i < NEW_AT; i++) packed[i] = record[i]!;
  packed[NEW_AT] = 0;
  for (let i = 0; i < count; i++) {
    if (i > 0) record = readRecord(record[NEXT_AT]!);
    copyWhole(stride, record, LEAF_AT, packed, packedLeafAt(stride, 0, i));
  }
  return true;
}

/** Offset of leaf `i` in a packed bucket. */
export const packedLeafAt = (stride: number, at: number, i: number): number =>
  at + PACKED_LEAVES_AT + i * stride;
