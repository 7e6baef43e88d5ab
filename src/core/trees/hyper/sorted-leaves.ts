// Merges a bucket's in-memory, evicted and new leaves in key order.
import { assert } from '../../base/errors.ts';
import { BUCKET_LEAVES, type EvictedLeaves, packedLeafAt, packHeader } from './buckets.ts';
import { DEPTH_MAX } from './verify.ts';
import {
  bitOf,
  copyWhole,
  COUNTED_WORDS,
  countOf,
  findKey,
  setCount,
  versionOf,
  firstDifferingBit,
  checksumOf,
} from './leaf.ts';
import { Int32List } from './slab.ts';
import { NONE, type Trie } from './trie.ts';

const NOTHING: EvictedLeaves = { file: 0, first: 0, count: 0, sum: 0 };
const NO_LEAVES: Int32Array = new Int32Array(0);

const NOT_IN_FILE = -1;
/** Maps the number of a leaf in the file to the marker of the leaf that shadows it, and back. */
const shadowing = (number: number): number => -2 - number;

/** A replacement: the index of the new leaf, then the old leaf. */
export const REPLACED_WORDS = 1 + COUNTED_WORDS;

/** The value of a key in a latest-wins tree. */
export interface Latest {
  readonly version: number;
  readonly count: number;
}

export class SortedLeaves {
  /** The leaves that `open` has replaced. They accumulate until the caller empties the list. */
  readonly replaced = new Int32List();
  readonly #stride: number;
  count = 0;
  list: Int32Array = new Int32Array(64 * COUNTED_WORDS);
  /** The first bit in which each leaf differs from the one before it. */
  bits = new Int32Array(64);
  readonly #trie: Trie;
  /** The location and content of the bucket's evicted leaves. */
  #evicted = NOTHING;
  #file = new Int32Array(64 * COUNTED_WORDS);
  /**
   * For each leaf in the list: its number among those in the file. Negative if the leaf is in
   * memory.
   */
  #numbers = new Int32Array(64);
  /** The in-memory leaves. `#others` holds them merged with the new ones. */
  readonly #fresh = new Int32Array(BUCKET_LEAVES * COUNTED_WORDS);
  #freshCount = 0;
  #others = new Int32Array(64 * COUNTED_WORDS);
  /** The new leaves of a latest-wins tree, with their total counts. */
  #updates = new Int32Array(64 * COUNTED_WORDS);
  /** True if a new leaf replaced one in memory. */
  #isOverwritten = false;

  constructor(trie: Trie) {
    this.#stride = trie.stride;
    this.#trie = trie;
  }

  /**
   * Merges a bucket (or NONE) with the sorted new leaves in [from, to). Returns the number of keys
   * added.
   */
  open(bucket: number, leaves = NO_LEAVES, from = 0, to = 0): number {
    const { buckets } = this.#trie;
    const fresh = bucket === NONE ? 0 : buckets.read(bucket, this.#fresh, 0);
    this.#evicted = bucket === NONE || buckets.evictedCount(bucket) === 0 ? NOTHING : buckets.evicted(bucket);
    this.#freshCount = fresh;
    const evicted = this.#evicted.count;
    this.#reserve(fresh + evicted + to - from);
    if (evicted > 0) buckets.readEvicted(bucket, this.#file);
    let added: number | undefined;
    if (this.#trie.latestWins) {
      added = this.#accumulate(leaves, from, to);
      leaves = this.#updates;
      to -= from;
      from = 0;
    }
    if (evicted === 0) this.count = this.#merge(this.#fresh, fresh, leaves, from, to, this.list);
    else {
      const others = this.#merge(this.#fresh, fresh, leaves, from, to, this.#others);
      this.count = this.#merge(this.#file, evicted, this.#others, 0, others, this.list);
    }
    const { list, bits, count } = this;
    for (let i = 1; i < count; i++)
      bits[i] = firstDifferingBit(list, (i - 1) * this.#stride, list, i * this.#stride);
    return added ?? count - fresh - evicted;
  }

  /** Fills `#updates`, adding the counts of replaced leaves. Returns the number of new keys. */
  #accumulate(leaves: Int32Array, from: number, to: number): number {
    const stride = this.#stride;
    let added = to - from;
    this.#isOverwritten = false;
    for (let leaf = from; leaf < to; leaf++) {
      const at = leaf * stride;
      copyWhole(stride, leaves, at, this.#updates, at - from * stride);
      const freshAt = findKey(stride, this.#fresh, this.#freshCount, leaves, at);
      const old = freshAt < 0 ? this.#file : this.#fresh;
      const oldAt = freshAt < 0 ? findKey(stride, old, this.#evicted.count, leaves, at) : freshAt;
      if (oldAt < 0) continue;
      added -= 1;
      this.#isOverwritten ||= freshAt >= 0;
      assert(versionOf(old, oldAt) < versionOf(leaves, at), 'the version of a key must increase');
      setCount(this.#updates, at - from * stride, countOf(old, oldAt) + countOf(leaves, at));
      this.replaced.push(leaf);
      for (let i = 0; i < stride; i++) this.replaced.push(old[oldAt + i]!);
    }
    return added;
  }

  /** Looks up the key of a leaf in a bucket. Reads the file only if the key is not in memory. */
  latest(bucket: number, key: Int32Array): Latest | undefined {
    const { buckets } = this.#trie;
    const evicted = buckets.evictedCount(bucket);
    let leaves = this.#fresh;
    let at = findKey(this.#stride, leaves, buckets.read(bucket, leaves, 0), key, 0);
    if (at < 0 && evicted > 0) {
      this.#reserve(evicted);
      leaves = this.#file;
      buckets.readEvicted(bucket, leaves);
      at = findKey(this.#stride, leaves, evicted, key, 0);
    }
    return at < 0 ? undefined : { version: versionOf(leaves, at), count: countOf(leaves, at) };
  }

  #reserve(capacity: number): void {
    if (this.bits.length >= capacity) return;
    this.bits = new Int32Array(2 * capacity);
    this.#numbers = new Int32Array(2 * capacity);
    this.list = new Int32Array(2 * capacity * this.#stride);
    this.#others = new Int32Array(2 * capacity * this.#stride);
    if (this.#trie.latestWins) this.#updates = new Int32Array(2 * capacity * this.#stride);
    this.#file = new Int32Array(2 * capacity * this.#stride);
  }

  /**
   * Merges new leaves into old ones, keeping one leaf per key and recording each old leaf's index.
   * Returns the total count.
   */
  #merge(
    old: Int32Array,
    oldCount: number,
    leaves: Int32Array,
    from: number,
    to: number,
    list: Int32Array,
  ): number {
    const numbers = this.#numbers;
    let next = 0;
    let count = 0;
    for (let leaf = from; leaf < to; leaf++) {
      let bit = 0;
      for (; next < oldCount; next++) {
        bit = firstDifferingBit(leaves, leaf * this.#stride, old, next * this.#stride);
        if (bit === DEPTH_MAX || bitOf(leaves, leaf * this.#stride, bit) === 0) break;
        copyWhole(this.#stride, old, next * this.#stride, list, count * this.#stride);
        numbers[count++] = next;
      }
      const isKnown = next < oldCount && bit === DEPTH_MAX;
      if (isKnown && !this.#trie.latestWins) continue;
      copyWhole(this.#stride, leaves, leaf * this.#stride, list, count * this.#stride);
      numbers[count++] = isKnown ? shadowing(next++) : NOT_IN_FILE;
    }
    for (; next < oldCount; next++) {
      copyWhole(this.#stride, old, next * this.#stride, list, count * this.#stride);
      numbers[count++] = next;
    }
    return count;
  }

  /** True if one bucket can hold the leaves. */
  fit(from: number, to: number): boolean {
    if (to - from <= BUCKET_LEAVES) return true;
    if (this.#evicted.count === 0 || to - from > this.#trie.bucketMax) return false;
    let inMemory = 0;
    for (let i = from; i < to; i++) if (this.#numbers[i]! < 0) inMemory += 1;
    return inMemory <= BUCKET_LEAVES;
  }

  /** The leaf at which the right half of the subtree over these leaves begins. */
  middle(from: number, to: number): number {
    const { bits } = this;
    let middle = from + 1;
    for (let i = from + 2; i < to; i++) if (bits[i]! < bits[middle]!) middle = i;
    return middle;
  }

  /** Packs the leaves for a bucket. */
  pack(from: number, to: number, words: Int32Array, at: number): void {
    const { list } = this;
    const isWhole = from === 0 && to === this.count;
    copyWhole(this.#stride, list, from * this.#stride, words, packedLeafAt(this.#stride, at, 0));
    let inMemory = 0;
    let first = 0;
    let evicted = 0;
    let sum = 0;
    for (let i = from; i < to; i++) {
      const number = this.#evicted.count === 0 ? NOT_IN_FILE : this.#numbers[i]!;
      if (number < 0)
        copyWhole(this.#stride, list, i * this.#stride, words, packedLeafAt(this.#stride, at, inMemory++));
      if (number === NOT_IN_FILE) continue;
      const filed = number < 0 ? shadowing(number) : number;
      if (evicted++ === 0) first = this.#evicted.first + filed;
      if (!isWhole) sum = (sum + checksumOf(this.#stride, this.#file, filed * this.#stride)) | 0;
    }
    const { file } = this.#evicted;
    sum = isWhole ? this.#evicted.sum : sum;
    const added = isWhole && inMemory === this.#freshCount + 1 ? this.#findNew(words, at) : 0;
    packHeader(words, at, inMemory, { file, first, count: evicted, sum }, added);
  }

  /** The 1-based index of the only new packed leaf, or 0 if the whole bucket must be written. */
  #findNew(words: Int32Array, at: number): number {
    if (this.#freshCount === 0 || this.#isOverwritten) return 0;
    let next = 0;
    while (
      next < this.#freshCount &&
      firstDifferingBit(words, packedLeafAt(this.#stride, at, next), this.#fresh, next * this.#stride) ===
        DEPTH_MAX
    )
      next += 1;
    return next + 1;
  }
}
