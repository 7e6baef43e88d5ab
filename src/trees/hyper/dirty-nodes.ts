// Collects the nodes changed by new leaves and computes their hashes, without modifying the trie.
//
// Changed nodes are hashed level by level, deepest first, so that each level takes a few calls of
// the batch hasher. A hash input combines the node's block with the new values of its changed
// children. New values stay in the output of the hasher, and only they are written back.
//
// Nodes inside buckets are hashed the same way, but only each bucket's root hash is kept. Buckets
// are processed in groups that fit in the CPU cache.
//
// An edge can span several levels. The value below it is then hashed once more for each level, with
// an empty sibling, until it reaches the top of the edge.
import { BLOCK_BYTES, DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { DEPTH_MAX, LEAF_TAG } from './verify.ts';
import { bitOf, copyLeaf, LEAF_WORDS } from './leaf.ts';
import { copyHash, Int32List, grown } from './slab.ts';
import { type SortedLeaves } from './sorted-leaves.ts';
import { BLOCK_WORDS, HASH_WORDS, NONE, type Trie } from './trie.ts';

/**
 * A slot is the destination of a hash: the parent's change index and the side, packed into one
 * number. Roots have negative slots.
 */
export const ROOT_SLOT = -1;
export const childSlot = (parent: number, side: number): number => (parent << 1) | side;
/** Converts a bucket's slot in the trie to its root slot inside the bucket, and back. */
export const acrossBucket = (slot: number): number => -2 - slot;

// Layout of a change: the node (NONE inside a bucket); the depth at which its hash is needed; its
// slot; its edge index, if the edge spans several levels; for each side, the new child (or NONE)
// and the index of its new hash (or UNCHANGED); and the node's block (NONE if new), cached to avoid
// rereading the node.
const CHANGE_WORDS = 9;
const TOP_AT = 1;
const SLOT_AT = 2;
const EDGE_AT = 3;
const CHILD_AT = 4;
const VALUE_AT = 6;
const BLOCK_AT = 8;
const UNCHANGED = -1;

/**
 * The number of blocks hashed at once: enough to feed the batch hasher, small enough to stay in the
 * cache.
 */
const RUN = 1024;
/** With AVX-512, the hasher takes 16 blocks in the time of 2, but is slow for a remainder. */
const [LANES, LANES_WORTH] = [16, 2];
export const TAG_WORDS = new Int32Array(LEAF_TAG.slice().buffer);

export class DirtyNodes {
  readonly #hasher: Hash;
  readonly #trie: Trie;
  #items: Int32Array = new Int32Array(1024 * CHANGE_WORDS);
  #count = 0;
  #values: Int32Array = new Int32Array(1024 * HASH_WORDS);
  #valueCount = 0;
  /** Pairs of root slot and hash index. */
  readonly #tops = new Int32List();
  /** A leaf below each edge that spans several levels. Its key has the bits of the edge. */
  #edges: Int32Array = new Int32Array(64 * LEAF_WORDS);
  #edgeCount = 0;
  /** Changed nodes that are still to be hashed, by depth. */
  readonly #levels: readonly Int32List[] = Array.from({ length: DEPTH_MAX }, () => new Int32List());
  /**
   * The first depth from which all levels are empty. Most levels are, and a small batch must not
   * pay for visiting them.
   */
  #levelsEnd = 0;
  /** Changed nodes whose value has not reached the top of its edge yet, and that value. */
  #open = new Int32List();
  #stillOpen = new Int32List();
  readonly #input = new Int32Array(RUN * BLOCK_WORDS);
  readonly #leafInput = new Int32Array(RUN * BLOCK_WORDS);
  #leafCount = 0;

  constructor(hash: Hash, trie: Trie) {
    this.#hasher = hash;
    this.#trie = trie;
    for (let i = 0; i < RUN; i++) this.#leafInput.set(TAG_WORDS, i * BLOCK_WORDS);
  }

  /** Schedules hashing a leaf into `slot`. */
  addLeaf(leaves: Int32Array, at: number, slot: number): void {
    if (this.#leafCount === RUN) this.#hashLeaves();
    copyLeaf(leaves, at, this.#leafInput, this.#leafCount * BLOCK_WORDS + TAG_WORDS.length);
    this.#setValue(slot, this.#valueCount + this.#leafCount++);
  }

  /** Schedules hashing the subtree over the leaves [from, to) of a bucket, up to depth `top`. */
  addLeaves(sorted: SortedLeaves, from: number, to: number, top: number, slot: number): void {
    const { list } = sorted;
    if (to - from === 1) {
      this.addLeaf(list, from * this.#trie.stride, slot);
      return;
    }
    const middle = sorted.middle(from, to);
    const depth = sorted.bits[middle]!;
    const change = this.add(NONE, depth, top, slot, list, from * this.#trie.stride);
    this.addLeaves(sorted, from, middle, depth + 1, childSlot(change, 0));
    this.addLeaves(sorted, middle, to, depth + 1, childSlot(change, 1));
  }

  /** True if enough nodes are pending to fill the batch hasher. */
  get isMany(): boolean {
    return this.#count >= RUN;
  }

  /** Schedules hashing a trie node up to depth `top`, into `slot`. */
  addNode(node: number, top: number, slot: number): number {
    const trie = this.#trie;
    const below = trie.bucketBelow(node);
    const [leaves, leafAt] = [trie.buckets.sample(below), trie.buckets.sampleAt(below)];
    const change = this.add(node, trie.depth(node), top, slot, leaves, leafAt);
    this.#items[change * CHANGE_WORDS + BLOCK_AT] = trie.block(node);
    return change;
  }

  /** Like `addNode`, given the depth and a descendant leaf. `node` is NONE inside a bucket. */
  add(node: number, depth: number, top: number, slot: number, leaves: Int32Array, leafAt: number): number {
    const at = this.#count * CHANGE_WORDS;
    if (at === this.#items.length) this.#items = grown(this.#items, 2 * at);
    const items = this.#items;
    items[at] = node;
    items[at + TOP_AT] = top;
    items[at + SLOT_AT] = slot;
    if (top < depth) items[at + EDGE_AT] = this.#addEdge(leaves, leafAt);
    items[at + CHILD_AT] = NONE;
    items[at + CHILD_AT + 1] = NONE;
    items[at + VALUE_AT] = UNCHANGED;
    items[at + VALUE_AT + 1] = UNCHANGED;
    items[at + BLOCK_AT] = NONE;
    this.#levels[depth]!.push(this.#count);
    if (depth >= this.#levelsEnd) this.#levelsEnd = depth + 1;
    return this.#count++;
  }

  #addEdge(leaves: Int32Array, leafAt: number): number {
    const at = this.#edgeCount * LEAF_WORDS;
    if (at === this.#edges.length) this.#edges = grown(this.#edges, 2 * at);
    copyLeaf(leaves, leafAt, this.#edges, at);
    return this.#edgeCount++;
  }

  setChild(change: number, side: number, reference: number): void {
    this.#items[change * CHANGE_WORDS + CHILD_AT + side] = reference;
  }

  /** Sets the node of a change that was added before the node was allocated. */
  setNode(change: number, node: number, left: number, right: number): void {
    this.#items[change * CHANGE_WORDS] = node;
    this.setChild(change, 0, left);
    this.setChild(change, 1, right);
  }

  /** Returns the new root hash, if it changed. */
  hashTop(): Uint8Array | undefined {
    this.#hash();
    if (this.#tops.length === 0) return undefined;
    const at = this.#tops.items[1]! * DIGEST_BYTES;
    return new Uint8Array(this.#values.buffer, at, DIGEST_BYTES).slice();
  }

  /** Hashes the buckets and passes their root hashes to `outside`. */
  hashBuckets(outside: DirtyNodes): void {
    this.takeRoots((slot, values, at) => outside.#take(acrossBucket(slot), values, at));
  }

  /** Hashes everything scheduled, passes each root's slot and hash to `take`, and starts afresh. */
  takeRoots(take: (slot: number, values: Int32Array, at: number) => void): void {
    this.#hash();
    const tops = this.#tops;
    for (let i = 0; i < tops.length; i += 2)
      take(tops.items[i]!, this.#values, tops.items[i + 1]! * HASH_WORDS);
    this.clear();
  }

  #take(slot: number, from: Int32Array, at: number): void {
    this.#reserveValues(1);
    copyHash(from, at, this.#values, this.#valueCount * HASH_WORDS);
    this.#setValue(slot, this.#valueCount++);
  }

  /** Hashes everything scheduled. */
  #hash(): void {
    this.#hashLeaves();
    for (let depth = this.#levelsEnd - 1; depth >= 0; depth--) {
      const level = this.#levels[depth]!;
      if (this.#open.length === 0 && level.length === 0) continue;
      this.#stillOpen.length = 0;
      this.#lift(this.#open, depth);
      this.#join(level, depth);
      level.length = 0;
      [this.#open, this.#stillOpen] = [this.#stillOpen, this.#open];
    }
    this.#levelsEnd = 0;
  }

  clear(): void {
    this.#count = 0;
    this.#valueCount = 0;
    this.#tops.length = 0;
    this.#edgeCount = 0;
    this.#leafCount = 0;
    this.#open.length = 0;
    while (this.#levelsEnd > 0) this.#levels[--this.#levelsEnd]!.length = 0;
  }

  #setValue(slot: number, value: number): void {
    if (slot < 0) {
      this.#tops.push(slot);
      this.#tops.push(value);
    } else this.#items[(slot >> 1) * CHANGE_WORDS + VALUE_AT + (slot & 1)] = value;
  }

  #hashLeaves(): void {
    if (this.#leafCount > 0) this.#hashBlocks(this.#leafInput, this.#leafCount);
    this.#leafCount = 0;
  }

  /** Hashes the blocks of the nodes at this depth, with the new values of their children. */
  #join(changes: Int32List, depth: number): void {
    const [items, input, trie] = [this.#items, this.#input, this.#trie];
    for (let from = 0; from < changes.length; from += RUN) {
      const count = Math.min(RUN, changes.length - from);
      const values = this.#values;
      for (let i = 0; i < count; i++) {
        const at = changes.items[from + i]! * CHANGE_WORDS;
        for (let side = 0; side < 2; side++) {
          const to = i * BLOCK_WORDS + side * HASH_WORDS;
          const value = items[at + VALUE_AT + side]!;
          if (value === UNCHANGED) trie.readValue(items[at + BLOCK_AT]!, side, input, to);
          else copyHash(values, value * HASH_WORDS, input, to);
        }
      }
      this.#finish(changes, from, 1, count, depth);
    }
  }

  /** Adds one single-child level to each value that has not reached the top of its edge. */
  #lift(open: Int32List, depth: number): void {
    for (let from = 0; from < open.length; from += 2 * RUN) {
      const count = Math.min(RUN, (open.length - from) / 2);
      this.#input.fill(0, 0, count * BLOCK_WORDS);
      for (let i = 0; i < count; i++) {
        const at = open.items[from + 2 * i]! * CHANGE_WORDS;
        const value = open.items[from + 2 * i + 1]! * HASH_WORDS;
        const side = bitOf(this.#edges, this.#items[at + EDGE_AT]! * LEAF_WORDS, depth);
        copyHash(this.#values, value, this.#input, i * BLOCK_WORDS + side * HASH_WORDS);
      }
      this.#finish(open, from, 2, count, depth);
    }
  }

  /** Hashes the input. The change of block i is in `changes` at `from + step * i`. */
  #finish(changes: Int32List, from: number, step: number, count: number, depth: number): void {
    const first = this.#hashBlocks(this.#input, count);
    const items = this.#items;
    for (let i = 0; i < count; i++) {
      const change = changes.items[from + step * i]!;
      const at = change * CHANGE_WORDS;
      if (items[at + TOP_AT]! === depth) this.#setValue(items[at + SLOT_AT]!, first + i);
      else {
        this.#stillOpen.push(change);
        this.#stillOpen.push(first + i);
      }
    }
  }

  /** Hashes blocks and returns the index of the first new value. */
  #hashBlocks(input: Int32Array, count: number): number {
    // Stale blocks fill the last group. Later values overwrite their digests.
    const padded = count % LANES > LANES_WORTH ? count + LANES - (count % LANES) : count;
    this.#reserveValues(padded);
    const first = this.#valueCount;
    this.#hasher.blocks(
      new Uint8Array(input.buffer, 0, padded * BLOCK_BYTES),
      new Uint8Array(this.#values.buffer, first * DIGEST_BYTES, padded * DIGEST_BYTES),
    );
    this.#valueCount += count;
    return first;
  }

  #reserveValues(count: number): void {
    const words = (this.#valueCount + count) * HASH_WORDS;
    if (words > this.#values.length) this.#values = grown(this.#values, 2 * words);
  }

  /** Applies the changes. `resolve` maps temporary node and bucket numbers to final ones. */
  commit(resolve: (reference: number) => number): void {
    const [trie, items, count, values] = [this.#trie, this.#items, this.#count, this.#values];
    for (let at = 0; at < count * CHANGE_WORDS; at += CHANGE_WORDS) {
      const node = resolve(items[at]!);
      const block = items[at + BLOCK_AT] === NONE ? trie.block(node) : items[at + BLOCK_AT]!;
      trie.beforeWrite(node, block);
      for (let side = 0; side < 2; side++) {
        const child = items[at + CHILD_AT + side]!;
        const value = items[at + VALUE_AT + side]!;
        if (child !== NONE) trie.setChild(node, side, resolve(child));
        if (value !== UNCHANGED) trie.writeValue(block, side, values, value * HASH_WORDS);
      }
    }
  }
}
