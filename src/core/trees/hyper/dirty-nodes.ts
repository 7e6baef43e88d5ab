// Collects the nodes changed by new leaves and computes their hashes, without modifying the trie.
//
// Changed nodes are hashed level by level, deepest first, so that each level takes a few calls of
// the batch hasher. A node gets a timeline, with a hash for each batch that changes it
// (timelines.ts). Only the last one is written back.
//
// Nodes inside buckets are hashed the same way, but only each bucket's root hash is kept. Buckets
// are processed in groups that fit in the CPU cache.
//
// An edge can span several levels. The value below it is then hashed once more for each level, with
// an empty sibling, until it reaches the top of the edge.
import { type Hash } from '../../crypto/hash.ts';
import { DEPTH_MAX } from './verify.ts';
import { bitOf, copyLeaf, LEAF_WORDS } from './leaf.ts';
import { type LeafHistory } from './leaf-history.ts';
import { Int32List, grown } from './slab.ts';
import { type SortedLeaves } from './sorted-leaves.ts';
import { NEVER, RUN, Timelines, UNCHANGED } from './timelines.ts';
import { HASH_WORDS, NONE, type Trie } from './trie.ts';
import { type Window } from './window.ts';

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
// and its timeline; the node's block (NONE if new), cached to avoid rereading the node; and the
// batch from which its hash is needed even if no child changes.
const CHANGE_WORDS = 10;
const TOP_AT = 1;
const SLOT_AT = 2;
const EDGE_AT = 3;
const CHILD_AT = 4;
const TIMELINE_AT = 6;
const BLOCK_AT = 8;
const SINCE_AT = 9;

export class DirtyNodes {
  readonly #timelines: Timelines;
  #history: LeafHistory | undefined;
  readonly #trie: Trie;
  #items: Int32Array = new Int32Array(1024 * CHANGE_WORDS);
  #count = 0;
  /** Pairs of root slot and timeline. */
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
  /** Changed nodes whose value has not reached the top of its edge yet, and its timeline. */
  #open = new Int32List();
  #stillOpen = new Int32List();

  constructor(hash: Hash, trie: Trie) {
    this.#timelines = new Timelines(hash, trie);
    this.#trie = trie;
  }

  /** Starts afresh. Without a history, all leaves belong to the first batch. */
  begin(window: Window, history?: LeafHistory): void {
    this.#clear();
    this.#timelines.window = window;
    this.#history = history;
  }

  #addLeaf(leaves: Int32Array, at: number, slot: number): void {
    const timelines = this.#timelines;
    const timeline =
      this.#history?.addTimeline(timelines, leaves, at) ?? timelines.addLeaf(leaves, at, 0, true);
    this.#setTimeline(slot, timeline);
  }

  /** Schedules hashing the subtree over the leaves [from, to) of a bucket, up to depth `top`. */
  addLeaves(sorted: SortedLeaves, from: number, to: number, top: number, slot: number): void {
    const { list } = sorted;
    if (to - from === 1) {
      this.#addLeaf(list, from * this.#trie.stride, slot);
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

  /**
   * Schedules hashing a trie node up to depth `top`, into `slot`. If its parent has that hash
   * stored, only batches that change a child need a new one.
   */
  addNode(node: number, top: number, slot: number, isStored = false): number {
    const trie = this.#trie;
    const below = trie.bucketBelow(node);
    const leaves = trie.buckets.sample(below);
    const leafAt = trie.buckets.sampleAt(below);
    const change = this.add(node, trie.depth(node), top, slot, leaves, leafAt);
    this.#items[change * CHANGE_WORDS + BLOCK_AT] = trie.block(node);
    if (!isStored) this.#items[change * CHANGE_WORDS + SINCE_AT] = 0;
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
    items[at + TIMELINE_AT] = UNCHANGED;
    items[at + TIMELINE_AT + 1] = UNCHANGED;
    items[at + BLOCK_AT] = NONE;
    items[at + SINCE_AT] = NEVER;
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

  /** Returns the root after each batch, concatenated. */
  hashTop(before: Uint8Array, batches: number): Uint8Array {
    this.#hash();
    const { items, length } = this.#tops;
    return this.#timelines.afterEachBatch(length === 0 ? UNCHANGED : items[1]!, before, batches);
  }

  /** Hashes the buckets and passes the timelines of their roots to `outside`. */
  hashBuckets(outside: DirtyNodes): void {
    this.#takeTops((slot, timeline) =>
      outside.#setTimeline(acrossBucket(slot), outside.#timelines.copyFrom(this.#timelines, timeline)),
    );
  }

  /** Hashes everything scheduled, passes each root's slot and hash to `take`, and starts afresh. */
  takeRoots(take: (slot: number, values: Int32Array, at: number) => void): void {
    const timelines = this.#timelines;
    this.#takeTops((slot, timeline) => take(slot, timelines.values, timelines.lastOf(timeline) * HASH_WORDS));
  }

  #takeTops(take: (slot: number, timeline: number) => void): void {
    this.#hash();
    const { items, length } = this.#tops;
    for (let i = 0; i < length; i += 2) take(items[i]!, items[i + 1]!);
    this.#clear();
  }

  /** Hashes everything scheduled. */
  #hash(): void {
    this.#timelines.hashLeaves();
    for (let depth = this.#levelsEnd - 1; depth >= 0; depth--) {
      const level = this.#levels[depth]!;
      if (this.#open.length === 0 && level.length === 0) continue;
      this.#stillOpen.length = 0;
      this.#lift(this.#open, depth);
      this.#join(level, depth);
      this.#timelines.hashNodes();
      level.length = 0;
      [this.#open, this.#stillOpen] = [this.#stillOpen, this.#open];
    }
    this.#levelsEnd = 0;
  }

  #clear(): void {
    this.#count = 0;
    this.#timelines.clear();
    this.#tops.length = 0;
    this.#edgeCount = 0;
    this.#open.length = 0;
    while (this.#levelsEnd > 0) this.#levels[--this.#levelsEnd]!.length = 0;
  }

  #setTimeline(slot: number, timeline: number): void {
    if (slot < 0) {
      this.#tops.push(slot);
      this.#tops.push(timeline);
    } else this.#items[(slot >> 1) * CHANGE_WORDS + TIMELINE_AT + (slot & 1)] = timeline;
  }

  /** Schedules the nodes at this depth, from the timelines of their children. */
  #join({ items: changes, length }: Int32List, depth: number): void {
    const items = this.#items;
    for (let i = 0; i < length; i++) {
      const at = changes[i]! * CHANGE_WORDS;
      const left = items[at + TIMELINE_AT]!;
      const right = items[at + TIMELINE_AT + 1]!;
      const timeline = this.#timelines.addNode(left, right, items[at + BLOCK_AT]!, items[at + SINCE_AT]!);
      this.#passUp(changes[i]!, timeline, depth);
    }
  }

  /** Adds one single-child level to each timeline that has not reached the top of its edge. */
  #lift({ items: open, length }: Int32List, depth: number): void {
    for (let i = 0; i < length; i += 2) {
      const change = open[i]!;
      const side = bitOf(this.#edges, this.#items[change * CHANGE_WORDS + EDGE_AT]! * LEAF_WORDS, depth);
      const left = side === 0 ? open[i + 1]! : UNCHANGED;
      const right = side === 0 ? UNCHANGED : open[i + 1]!;
      this.#passUp(change, this.#timelines.addNode(left, right, NONE, NEVER), depth);
    }
  }

  /** Passes a node's timeline at this depth to its slot, or to the next level of its edge. */
  #passUp(change: number, timeline: number, depth: number): void {
    const at = change * CHANGE_WORDS;
    if (this.#items[at + TOP_AT] === depth) this.#setTimeline(this.#items[at + SLOT_AT]!, timeline);
    else {
      this.#stillOpen.push(change);
      this.#stillOpen.push(timeline);
    }
  }

  /** Applies the changes. `resolve` maps temporary node and bucket numbers to final ones. */
  commit(resolve: (reference: number) => number): void {
    const trie = this.#trie;
    const items = this.#items;
    const timelines = this.#timelines;
    for (let at = 0; at < this.#count * CHANGE_WORDS; at += CHANGE_WORDS) {
      const node = resolve(items[at]!);
      const block = items[at + BLOCK_AT] === NONE ? trie.block(node) : items[at + BLOCK_AT]!;
      trie.beforeWrite(node, block);
      for (let side = 0; side < 2; side++) {
        const child = items[at + CHILD_AT + side]!;
        const timeline = items[at + TIMELINE_AT + side]!;
        if (child !== NONE) trie.setChild(node, side, resolve(child));
        if (timeline !== UNCHANGED)
          trie.writeValue(block, side, timelines.values, timelines.lastOf(timeline) * HASH_WORDS);
      }
    }
  }
}
