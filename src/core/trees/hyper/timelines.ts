// Computes and holds the hashes of changed subtrees. The timeline of a subtree has one value for
// each batch of the window that changes it. A parent's timeline merges those of its children:
//
//   batch    0        1   2        3
//   left     a            b
//   right    x                     y
//   parent   H(a, x)      H(b, x)  H(b, y)
//
// The values of a timeline are consecutive, and the index of the first identifies it. Values are
// scheduled first, and then hashed many at a time.
import { BLOCK_BYTES, DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { copyLeaf } from './leaf.ts';
import { copyHash, grown, Int32List } from './slab.ts';
import { BLOCK_WORDS, HASH_WORDS, NONE, type Trie } from './trie.ts';
import { LEAF_TAG } from './verify.ts';
import { type Window } from './window.ts';

/** The timeline without values. */
export const UNCHANGED = -1;
/** A batch number that follows every batch. */
export const NEVER = 0x0fffffff;

/**
 * The number of blocks hashed at once: enough to feed the batch hasher, small enough to stay in the
 * cache.
 */
export const RUN = 1024;
/** With AVX-512, the hasher takes 16 blocks in the time of 2, but is slow for a remainder. */
const LANES = 16;
const LANES_WORTH = 2;
export const TAG_WORDS = new Int32Array(LEAF_TAG.slice().buffer);

// The stamp of a value has its batch, and two flags: the value ends its timeline, or is a leaf's.
const LAST = 1;
const LEAF = 2;
const BATCH_SHIFT = 2;

/** Like `copyHash`, with the same offsets, but in half as many steps. */
function copyWide(from: BigInt64Array, fromWord: number, to: BigInt64Array, toWord: number): void {
  const at = fromWord >> 1;
  const toAt = toWord >> 1;
  to[toAt] = from[at]!;
  to[toAt + 1] = from[at + 1]!;
  to[toAt + 2] = from[at + 2]!;
  to[toAt + 3] = from[at + 3]!;
}

export class Timelines {
  /** The hashes, with `HASH_WORDS` each. There is always room for a run of pending ones. */
  values: Int32Array = new Int32Array(2 * RUN * HASH_WORDS);
  #stamps: Int32Array = new Int32Array(2 * RUN);
  #count = 0;
  /** The number of values at the end that are not hashed yet: either all leaves or all nodes. */
  #pending = 0;
  readonly #leafInput = new Int32Array(RUN * BLOCK_WORDS);
  readonly #nodeInput = new Int32Array(RUN * BLOCK_WORDS);
  /** Views for `copyWide`. Copying children takes much of the time of staging. */
  #wideValues = new BigInt64Array(this.values.buffer);
  readonly #wideInput = new BigInt64Array(this.#nodeInput.buffer);
  /** Pairs of a pending node and its only leaf so far. Such a subtree has the hash of that leaf. */
  readonly #loneLeaves = new Int32List();
  readonly #hasher: Hash;
  readonly #trie: Trie;
  /** The window that pays for the hashes. */
  window: Window | undefined;

  constructor(hash: Hash, trie: Trie) {
    this.#hasher = hash;
    this.#trie = trie;
    for (let i = 0; i < RUN; i++) this.#leafInput.set(TAG_WORDS, i * BLOCK_WORDS);
  }

  clear(): void {
    this.#count = this.#pending = this.#loneLeaves.length = 0;
  }

  /** The timeline that the next value begins. */
  get next(): number {
    return this.#count;
  }

  /** Schedules the value that a leaf has from this batch on, and returns its index. */
  addLeaf(leaves: Int32Array, at: number, batch: number, isLast: boolean): number {
    if (this.#pending === RUN) this.hashLeaves();
    copyLeaf(leaves, at, this.#leafInput, this.#pending++ * BLOCK_WORDS + TAG_WORDS.length);
    this.#stamps[this.#count] = (batch << BATCH_SHIFT) | LEAF | (isLast ? LAST : 0);
    return this.#count++;
  }

  /**
   * Schedules the timeline of a node, which begins at batch `since` at the latest. Its children
   * must be hashed. Before its first value, a child is as stored in `block`, or empty without one.
   */
  addNode(left: number, right: number, block: number, since: number): number {
    // Most nodes change in only one batch, and have nothing to merge.
    const one = left === UNCHANGED ? right : left;
    const other = right === UNCHANGED ? left : right;
    if (one !== UNCHANGED && since === NEVER) {
      const stamp = this.#stamps[one]! & ~LEAF;
      if (stamp & LAST && stamp === (this.#stamps[other]! & ~LEAF))
        return this.#addPair(left, right, block, stamp);
    }
    return this.#merge(left, right, block, since);
  }

  #merge(left: number, right: number, block: number, since: number): number {
    const first = this.#count;
    let leftBatch = this.#batchOf(left);
    let rightBatch = this.#batchOf(right);
    let leftValue = UNCHANGED;
    let rightValue = UNCHANGED;
    let batch = Math.min(since, leftBatch, rightBatch);
    if (batch === NEVER) return UNCHANGED;
    do {
      if (leftBatch === batch) leftBatch = this.#batchAfter((leftValue = left++));
      if (rightBatch === batch) rightBatch = this.#batchAfter((rightValue = right++));
      const next = Math.min(leftBatch, rightBatch);
      this.#addPair(leftValue, rightValue, block, (batch << BATCH_SHIFT) | (next === NEVER ? LAST : 0));
      batch = next;
    } while (batch !== NEVER);
    return first;
  }

  #batchOf(value: number): number {
    return value === UNCHANGED ? NEVER : this.#stamps[value]! >> BATCH_SHIFT;
  }

  #batchAfter(value: number): number {
    return this.#stamps[value]! & LAST ? NEVER : this.#stamps[value + 1]! >> BATCH_SHIFT;
  }

  /** Schedules the hash of two values, and returns its index. */
  #addPair(left: number, right: number, block: number, stamp: number): number {
    if (this.#pending === RUN) this.hashNodes();
    const values = this.#wideValues;
    const input = this.#wideInput;
    const at = this.#pending++ * BLOCK_WORDS;
    if (left !== UNCHANGED) copyWide(values, left * HASH_WORDS, input, at);
    else stamp |= this.#addUnchanged(block, 0, at, right);
    if (right !== UNCHANGED) copyWide(values, right * HASH_WORDS, input, at + HASH_WORDS);
    else stamp |= this.#addUnchanged(block, 1, at + HASH_WORDS, left);
    this.#stamps[this.#count] = stamp;
    return this.#count++;
  }

  /** Writes a stored or empty child into the input. Returns `LEAF` beside a lone leaf. */
  #addUnchanged(block: number, side: number, to: number, sibling: number): number {
    const input = this.#nodeInput;
    if (block !== NONE) {
      this.#trie.readValue(block, side, input, to);
      return 0;
    }
    for (let i = 0; i < HASH_WORDS; i++) input[to + i] = 0;
    if ((this.#stamps[sibling]! & LEAF) === 0) return 0;
    this.#loneLeaves.push(this.#count);
    this.#loneLeaves.push(sibling);
    return LEAF;
  }

  hashLeaves(): void {
    this.#hashPending(this.#leafInput);
  }

  hashNodes(): void {
    this.#hashPending(this.#nodeInput);
    const { items, length } = this.#loneLeaves;
    for (let i = 0; i < length; i += 2)
      copyHash(this.values, items[i + 1]! * HASH_WORDS, this.values, items[i]! * HASH_WORDS);
    this.#loneLeaves.length = 0;
  }

  #hashPending(input: Int32Array): void {
    const count = this.#pending;
    if (count === 0) return;
    this.window?.spend(count);
    // Stale blocks fill the last group. Later values overwrite their digests.
    const padded = count % LANES > LANES_WORTH ? count + LANES - (count % LANES) : count;
    this.#hasher.blocks(
      new Uint8Array(input.buffer, 0, padded * BLOCK_BYTES),
      new Uint8Array(this.values.buffer, (this.#count - count) * DIGEST_BYTES, padded * DIGEST_BYTES),
    );
    this.#pending = 0;
    this.#reserve(RUN);
  }

  #reserve(count: number): void {
    if (this.#count + count <= this.#stamps.length) return;
    const capacity = Math.ceil(1.5 * (this.#count + count));
    this.values = grown(this.values, capacity * HASH_WORDS);
    this.#wideValues = new BigInt64Array(this.values.buffer);
    this.#stamps = grown(this.#stamps, capacity);
  }

  /** Copies a timeline, and returns the copy. Neither side may have pending values. */
  copyFrom(source: Timelines, timeline: number): number {
    const first = this.#count;
    const last = source.lastOf(timeline);
    this.#reserve(last + 1 - timeline + RUN);
    for (let value = timeline; value <= last; value++) {
      copyHash(source.values, value * HASH_WORDS, this.values, this.#count * HASH_WORDS);
      this.#stamps[this.#count++] = source.#stamps[value]!;
    }
    return first;
  }

  /** The index of a timeline's value after the whole window. */
  lastOf(timeline: number): number {
    let value = timeline;
    while ((this.#stamps[value]! & LAST) === 0) value++;
    return value;
  }

  /** The hash after each batch, concatenated. `before` precedes the timeline's first value. */
  afterEachBatch(timeline: number, before: Uint8Array, batches: number): Uint8Array {
    const hashes = new Uint8Array(batches * DIGEST_BYTES);
    let current = before;
    for (let batch = 0, value = timeline, next = this.#batchOf(value); batch < batches; batch++) {
      if (batch === next) {
        current = new Uint8Array(this.values.buffer, value * DIGEST_BYTES, DIGEST_BYTES);
        next = this.#batchAfter(value++);
      }
      hashes.set(current, batch * DIGEST_BYTES);
    }
    return hashes;
  }
}
