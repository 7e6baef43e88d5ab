// Stages the insertion of leaves into the trie: routes them to buckets and collects the changes in
// one traversal. The trie is only read until `commit`.
import { type Hash } from '../../crypto/hash.ts';
import { PACKED_WORDS } from './buckets.ts';
import { acrossBucket, DirtyNodes, childSlot, ROOT_SLOT } from './dirty-nodes.ts';
import { bitOf, firstDifferingBit, copyWhole, countOf, isSameKey, versionOf } from './leaf.ts';
import { Int32List, grown } from './slab.ts';
import { SortedLeaves, REPLACED_WORDS } from './sorted-leaves.ts';
import { FRESH, NONE, type Trie } from './trie.ts';
import { bucketsOf } from './walk-buckets.ts';
import { assert } from '../../base/errors.ts';
import { sortByKey } from './sort-leaves.ts';
import { type EarlierVersions, LeafHistory } from './leaf-history.ts';
import { type Window } from './window.ts';

/** A changed bucket: its number, and then its new words. */
const STAGED_WORDS = 1 + PACKED_WORDS;

/** A version and a count for each key of a window. */
export interface KeyValues {
  readonly versions: Float64Array;
  readonly counts: Float64Array;
}

export class Stager {
  readonly #trie: Trie;
  readonly #changes: DirtyNodes;
  /** The changed nodes inside buckets. */
  readonly #inside: DirtyNodes;
  /** The new leaves in key order. */
  #leaves: Int32Array = new Int32Array(0);
  /** For each new leaf, the first bit that differs from a key in its target bucket. */
  #differingBits: Int32Array = new Int32Array(0);
  readonly #sorted: SortedLeaves;
  /** For each new node: its depth, and a bucket below it. */
  readonly #nodes = new Int32List();
  #buckets: Int32Array = new Int32Array(64 * STAGED_WORDS);
  #bucketCount = 0;
  #newBuckets = 0;
  /** The caller's index of each sorted leaf. */
  #order: Int32Array = new Int32Array(0);
  /** Undefined for one batch, in which a leaf has only one state. */
  #history: LeafHistory | undefined;
  /** The new root. */
  #top = NONE;
  /** How many keys the staged window adds. */
  added = 0;

  constructor(hash: Hash, trie: Trie) {
    this.#trie = trie;
    this.#changes = new DirtyNodes(hash, trie);
    this.#inside = new DirtyNodes(hash, trie);
    this.#sorted = new SortedLeaves(trie);
  }

  /** Plans to insert leaves into the tree with root `before`. Returns the root after each batch. */
  stage(unsorted: Int32Array, before: Uint8Array, window: Window, earlier?: EarlierVersions): Uint8Array {
    // Clear any state left by the last call, which may have failed.
    this.#nodes.length = this.#bucketCount = this.#newBuckets = this.added = 0;
    this.#sorted.replaced.length = 0;
    const leaves = this.#sort(unsorted);
    const { root, stride } = this.#trie;
    const count = leaves.length / stride;
    this.#top = root;
    const newLeaves = { leaves, stride, order: this.#order, earlier, replaced: this.#sorted.replaced };
    this.#history = window.batches > 1 ? new LeafHistory(window, newLeaves) : undefined;
    this.#inside.begin(window, this.#history);
    this.#changes.begin(window);
    if (count === 0) return this.#changes.hashTop(before, window.batches);
    if (root !== NONE) this.#differingBits = this.#findDifferingBits(leaves);
    this.#top =
      root === NONE ? this.#build(0, count, 0, ROOT_SLOT) : this.#merge(root, 0, count, 0, ROOT_SLOT);
    this.#inside.hashBuckets(this.#changes);
    return this.#changes.hashTop(before, window.batches);
  }

  /** For each staged leaf, in the caller's order: the leaf that it replaces, or zeros. */
  previous(): KeyValues {
    const versions = new Float64Array(this.#order.length);
    const counts = new Float64Array(this.#order.length);
    const { items, length } = this.#sorted.replaced;
    for (let at = 0; at < length; at += REPLACED_WORDS) {
      const leaf = this.#order[items[at]!]!;
      versions[leaf] = versionOf(items, at + 1);
      counts[leaf] = countOf(items, at + 1);
    }
    return { versions, counts };
  }

  /** Applies the staged changes to the trie. */
  commit(): void {
    const trie = this.#trie;
    const buckets = this.#buckets;
    const nodes = this.#nodes;
    const newBuckets: number[] = [];
    const newNodes: number[] = [];
    const bucketOf = (bucket: number): number => (bucket < FRESH ? bucket : newBuckets[bucket - FRESH]!);
    const resolve = (reference: number): number => {
      if (reference < 0) return ~bucketOf(~reference);
      return reference < FRESH ? reference : newNodes[reference - FRESH]!;
    };
    for (let at = 0; at < this.#bucketCount * STAGED_WORDS; at += STAGED_WORDS) {
      // New buckets appear in order of their temporary numbers.
      if (buckets[at]! >= FRESH) newBuckets.push(trie.buckets.allocate());
      trie.buckets.write(bucketOf(buckets[at]!), buckets, at + 1);
    }
    for (let at = 0; at < nodes.length; at += 2)
      newNodes.push(trie.makeNode(nodes.items[at]!, bucketOf(nodes.items[at + 1]!)));
    this.#changes.commit(resolve);
    if (this.#top !== NONE) trie.root = resolve(this.#top);
  }

  /** Sorts leaves, keeping the first of any duplicates. */
  #sort(unsorted: Int32Array): Int32Array {
    const { stride, latestWins } = this.#trie;
    if (this.#leaves.length < unsorted.length) this.#leaves = new Int32Array(2 * unsorted.length);
    const leaves = this.#leaves;
    let to = 0;
    this.#order = sortByKey(stride, unsorted, unsorted.length / stride);
    for (const leaf of this.#order) {
      copyWhole(stride, unsorted, leaf * stride, leaves, to);
      if (to === 0 || !isSameKey(leaves, to - stride, leaves, to)) to += stride;
    }
    assert(!latestWins || to === unsorted.length, 'the keys of an update must be distinct');
    return leaves.subarray(0, to);
  }

  /** Finds each leaf's bucket and the first bit at which it differs from a key there. */
  #findDifferingBits(leaves: Int32Array): Int32Array {
    const trie = this.#trie;
    const met = bucketsOf(trie, trie.root, leaves);
    for (let i = 0; i < met.length; i++) {
      const bucket = met[i]!;
      met[i] = firstDifferingBit(
        leaves,
        i * this.#trie.stride,
        trie.buckets.sample(bucket),
        trie.buckets.sampleAt(bucket),
      );
    }
    return met;
  }

  /**
   * Merges the new leaves in [from, to) into the subtree at `reference`, where they must belong.
   * Returns its new root, whose hash at depth `top` goes to `slot`. `isStored` is false if its
   * parent is new, and so lacks its old hash.
   */
  #merge(reference: number, from: number, to: number, top: number, slot: number, isStored = true): number {
    if (reference < 0) return this.#fill(~reference, from, to, top, slot);
    const bit = Math.min(this.#differingBits[from]!, this.#differingBits[to - 1]!);
    const depth = this.#trie.depth(reference);
    if (bit < depth) return this.#splitEdge(reference, from, to, top, bit, slot);
    const change = this.#changes.addNode(reference, top, slot, isStored);
    const middle = firstWithBit(this.#trie.stride, this.#leaves, from, to, depth);
    if (from < middle) this.#mergeChild(reference, 0, change, from, middle);
    if (middle < to) this.#mergeChild(reference, 1, change, middle, to);
    return reference;
  }

  #mergeChild(node: number, side: number, change: number, from: number, to: number): void {
    const child = this.#trie.child(node, side);
    const merged = this.#merge(child, from, to, this.#trie.depth(node) + 1, childSlot(change, side));
    if (merged !== child) this.#changes.setChild(change, side, merged);
  }

  /**
   * Puts a new node on the edge above `reference`, at the first bit where any of the new leaves
   * branch off.
   */
  #splitEdge(reference: number, from: number, to: number, top: number, bit: number, slot: number): number {
    const changes = this.#changes;
    const { buckets } = this.#trie;
    const below = this.#trie.bucketBelow(reference);
    const node = this.#newNode(bit, below);
    const change = changes.add(node, bit, top, slot, buckets.sample(below), buckets.sampleAt(below));
    // The leaves are sorted, so those that branch off here are all at one end. The others follow
    // the edge further down.
    const middle = firstWithBit(this.#trie.stride, this.#leaves, from, to, bit);
    const side = 1 - bitOf(buckets.sample(below), buckets.sampleAt(below), bit);
    const [partFrom, partTo, goFrom, goTo] =
      side === 0 ? [from, middle, middle, to] : [middle, to, from, middle];
    changes.setChild(change, side, this.#build(partFrom, partTo, bit + 1, childSlot(change, side)));
    const existingSlot = childSlot(change, 1 - side);
    // Rehash the existing subtree even without new leaves, because its edge is now shorter.
    if (goFrom === goTo) changes.addNode(reference, bit + 1, existingSlot);
    const going =
      goFrom === goTo ? reference : this.#merge(reference, goFrom, goTo, bit + 1, existingSlot, false);
    changes.setChild(change, 1 - side, going);
    return node;
  }

  /** Builds a subtree of new leaves only. */
  #build(from: number, to: number, top: number, slot: number): number {
    this.#history?.openBucket(from, to);
    this.added += this.#sorted.open(NONE, this.#leaves, from, to);
    return this.#divide(0, to - from, top, slot, NONE);
  }

  /** Adds new leaves to a bucket. */
  #fill(bucket: number, from: number, to: number, top: number, slot: number): number {
    this.#history?.openBucket(from, to);
    const added = this.#sorted.open(bucket, this.#leaves, from, to);
    if (added === 0 && !this.#trie.latestWins) return ~bucket;
    this.added += added;
    return this.#divide(0, this.#sorted.count, top, slot, bucket);
  }

  /**
   * Puts the merged leaves in [from, to) into a bucket, splitting it under new nodes on overflow.
   * Reuses `bucket` unless it is NONE.
   */
  #divide(from: number, to: number, top: number, slot: number, bucket: number): number {
    const { list } = this.#sorted;
    if (this.#sorted.fit(from, to)) {
      this.#inside.addLeaves(this.#sorted, from, to, top, acrossBucket(slot));
      if (this.#inside.isMany) this.#inside.hashBuckets(this.#changes);
      return ~this.#stageBucket(from, to, bucket);
    }
    const middle = this.#sorted.middle(from, to);
    const depth = this.#sorted.bits[middle]!;
    const change = this.#changes.add(NONE, depth, top, slot, list, from * this.#trie.stride);
    // Nodes above may refer to the existing bucket, so it must stay below them, on either side.
    const left = this.#divide(from, middle, depth + 1, childSlot(change, 0), bucket);
    const right = this.#divide(middle, to, depth + 1, childSlot(change, 1), NONE);
    const node = this.#newNode(depth, this.#bucketBelow(left));
    this.#changes.setNode(change, node, left, right);
    return node;
  }

  #newNode(depth: number, bucketBelow: number): number {
    this.#nodes.push(depth);
    this.#nodes.push(bucketBelow);
    return FRESH + this.#nodes.length / 2 - 1;
  }

  #bucketBelow(reference: number): number {
    return reference < 0 ? ~reference : this.#nodes.items[2 * (reference - FRESH) + 1]!;
  }

  #stageBucket(from: number, to: number, existing: number): number {
    const bucket = existing === NONE ? FRESH + this.#newBuckets++ : existing;
    const at = this.#bucketCount++ * STAGED_WORDS;
    if (at === this.#buckets.length) this.#buckets = grown(this.#buckets, 2 * at);
    this.#buckets[at] = bucket;
    this.#sorted.pack(from, to, this.#buckets, at + 1);
    return bucket;
  }
}

/** The position of the first leaf from `from` up to `to` whose key has a 1 at `bit`. */
function firstWithBit(stride: number, leaves: Int32Array, from: number, to: number, bit: number): number {
  while (from < to) {
    const middle = (from + to) >>> 1;
    if (bitOf(leaves, middle * stride, bit) === 0) from = middle + 1;
    else to = middle;
  }
  return from;
}
