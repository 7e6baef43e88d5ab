// Evicts leaves to files in key order, one part of the tree at a time to keep pauses short.
// `collect` selects the next part, the caller merges several parts into a new file in the
// background, and `commit` points each part's buckets at that file.
//
// Concurrent batches may split buckets and add or replace leaves, but the collected keys stay in
// memory and keep their order. Counting them therefore gives each bucket's offset in the new file.
import { assert } from '../../base/errors.ts';
import { BUCKET_LEAVES } from './buckets.ts';
import { leavesOf } from './leaf.ts';
import { type Trie } from './trie.ts';
import { coalesceBuckets } from './coalesce-buckets.ts';
import { firstKey, visitBuckets } from './walk-buckets.ts';

/** Buckets per part. Collecting or committing a part takes a few milliseconds. */
const PART_BUCKETS = 4096;
/** Number of already evicted buckets that can be skipped in the same time. */
const SKIPPED_BUCKETS = 1 << 16;

/** A contiguous run of leaves in a file. */
export interface Extent {
  readonly file: number;
  readonly first: number;
  readonly count: number;
}

export interface Eviction {
  /** Leaves that are in files already, in key order. */
  readonly extents: readonly Extent[];
  /** Leaves from memory, in key order. The array is in shared memory, so threads can read it. */
  readonly leaves: Int32Array;
  /**
   * Two shared words for each of `leaves`, written by `mergeLeaves`: 1 and the checksum of the
   * evicted leaf that it shadows, or zeros.
   */
  readonly shadowed: Int32Array;
  /** Total number of leaves, including shadowed ones. */
  readonly count: number;
}

const NOTHING: Eviction = { extents: [], leaves: new Int32Array(0), shadowed: new Int32Array(0), count: 0 };

export class Evictor {
  readonly #trie: Trie;
  /** Start of the next part: undefined at the start of the tree, null past its end. */
  #next: Int32Array | undefined | null;
  /** The first key of each part that is collected but not yet committed. */
  readonly #pending: Int32Array[] = [];
  /** Reusable buffers. Untouched pages use no physical memory. */
  readonly #bufferPool: Int32Array[] = [];
  /** File and end offset of the last committed part. */
  #settled = { file: -1, count: 0 };

  constructor(trie: Trie) {
    this.#trie = trie;
  }

  /**
   * Sets the starting key. Otherwise a node that restarts often would keep evicting the same parts
   * and never reach the rest.
   */
  resumeAt(key: Uint8Array): void {
    this.#next = leavesOf(key, 0);
  }

  /**
   * Collects the next part, with zero to slightly over `limit` leaves. At the end of the tree,
   * returns undefined and wraps around.
   */
  collect(limit: number): Eviction | undefined {
    if (this.#pending.length === 0 && !this.#skip()) return NOTHING;
    const from = this.#next;
    this.#next = null;
    if (from === null) {
      this.#next = undefined;
      return undefined;
    }
    const trie = this.#trie;
    const extents: Extent[] = [];
    const bytes = 4 * PART_BUCKETS * BUCKET_LEAVES * (trie.stride + 2);
    const leaves = this.#bufferPool.pop() ?? new Int32Array(new SharedArrayBuffer(bytes));
    let inMemory = 0;
    let count = 0;
    let buckets = 0;
    let start: Int32Array | undefined;
    visitBuckets(trie, from, (bucket, top) => {
      if (count >= limit || buckets === PART_BUCKETS) {
        this.#next = firstKey(trie, bucket, top);
        return false;
      }
      start ??= firstKey(trie, bucket, top);
      const evicted = trie.buckets.evicted(bucket);
      if (evicted.count > 0) addExtent(extents, evicted);
      const fresh = trie.buckets.read(bucket, leaves, inMemory * trie.stride);
      inMemory += fresh;
      count += fresh + evicted.count;
      buckets += 1;
      return true;
    });
    if (start) this.#pending.push(start);
    const end = inMemory * trie.stride;
    const shadowed = leaves.subarray(end, end + 2 * inMemory).fill(0);
    return { extents, leaves: leaves.subarray(0, end), shadowed, count };
  }

  /**
   * Skips buckets that are fully evicted and too full to coalesce. Short runs are not skipped, so
   * that their file can be deleted. Returns false if there are more to skip.
   */
  #skip(): boolean {
    const trie = this.#trie;
    if (this.#next === null) return true;
    let passed = 0;
    let next = null as Int32Array | null;
    visitBuckets(trie, this.#next, (bucket, top) => {
      const isDone =
        trie.buckets.count(bucket) === 0 && 4 * trie.buckets.evictedCount(bucket) >= trie.bucketMax;
      if (isDone && passed < SKIPPED_BUCKETS) {
        passed += 1;
        return true;
      }
      next = firstKey(trie, bucket, top);
      return false;
    });
    if (passed >= PART_BUCKETS || next === null) this.#next = next;
    return passed < SKIPPED_BUCKETS;
  }

  /**
   * Points the oldest pending part at `file`, after any previous part in the same file. Returns the
   * number of its leaves there.
   */
  commit(file: number, { leaves, shadowed, count }: Eviction): number {
    const start = this.#pending.shift();
    assert(start !== undefined, 'no eviction is pending');
    let written = count;
    for (let at = 0; at < shadowed.length; at += 2) written -= shadowed[at]!;
    const collected = { leaves, shadowed, next: 0 };
    const begin = this.#settled.file === file ? this.#settled.count : 0;
    const end = begin + written;
    let next = begin;
    visitBuckets(this.#trie, start, (bucket) => {
      if (next === end) return false;
      next += this.#trie.buckets.moved(bucket, collected, file, next);
      return true;
    });
    assert(next === end, `${next - begin} evicted leaves found, expected ${written}`);
    this.#settled = { file, count: end };
    coalesceBuckets(this.#trie, start, file);
    // Without a length, a view of a growable buffer is a slower kind of array.
    this.#bufferPool.push(new Int32Array(leaves.buffer, 0, leaves.buffer.byteLength / 4));
    return written;
  }
}

function addExtent(extents: Extent[], { file, first, count }: Extent): void {
  const last = extents.at(-1);
  if (last?.file === file && last.first + last.count === first)
    extents[extents.length - 1] = { ...last, count: last.count + count };
  else extents.push({ file, first, count });
}
