// Read-only subtree view for queries. A subtree is rooted at a trie node or inside a bucket, which
// is loaded on demand.
import { BLOCK_BYTES, DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { DEPTH_MAX, EMPTY_ROOT, hashLeaf, hashPair, type HyperLeaf, keyBit } from './verify.ts';
import { copyLeaf, LEAF_WORDS, versionOf } from './leaf.ts';
import { type SortedLeaves } from './sorted-leaves.ts';
import { BLOCK_WORDS, NONE, type Trie } from './trie.ts';
import { TAG_WORDS } from './timelines.ts';
import { bytesOf } from './slab.ts';

export interface Subtree {
  /** The first bit in which the keys below differ; 256 if there is only one. */
  readonly depth: number;
  /** Returns any leaf of the subtree. Its key shares the bits above `depth` with all others. */
  readonly leaf: () => HyperLeaf;
  readonly half: (side: 0 | 1) => Subtree;
  /** The hash of a child, at the next depth. */
  readonly value: (side: 0 | 1) => Uint8Array;
}

/** The context needed to run queries. */
export interface View {
  readonly hash: Hash;
  readonly trie: Trie;
  /** Memory for the bucket that is being opened. */
  readonly leaves: SortedLeaves;
}

/** The root subtree, or undefined if the tree is empty. */
export function rootSubtree(view: View): Subtree | undefined {
  return view.trie.root === NONE ? undefined : subtreeOf(view, view.trie.root);
}

function subtreeOf(view: View, reference: number): Subtree {
  if (reference < 0) return openBucket(view, ~reference);
  const { trie } = view;
  return {
    depth: trie.depth(reference),
    leaf() {
      const bucket = trie.bucketBelow(reference);
      return readLeaf(trie.buckets.sample(bucket), trie.buckets.sampleAt(bucket));
    },
    half: (side) => subtreeOf(view, trie.child(reference, side)),
    value(side) {
      trie.readValue(trie.block(reference), side, words, 0);
      return bytes.slice(0, DIGEST_BYTES);
    },
  };
}

/** The hash of a subtree at `depth`, including any single-child levels above its root. */
export function valueAt(hash: Hash, subtree: Subtree, depth: number): Uint8Array {
  if (subtree.depth === DEPTH_MAX) return hashLeaf(hash, subtree.leaf());
  let value = hashPair(hash, subtree.value(0), subtree.value(1));
  if (subtree.depth === depth) return value;
  const { key } = subtree.leaf();
  for (let level = subtree.depth - 1; level >= depth; level--) {
    const isRight = keyBit(key, level) === 1;
    value = isRight ? hashPair(hash, EMPTY_ROOT, value) : hashPair(hash, value, EMPTY_ROOT);
  }
  return value;
}

/**
 * Two views of one scratch leaf or hash. Allocating per read is much slower, because accessing
 * `.buffer` moves a small typed array off the V8 heap.
 */
const words = new Int32Array(LEAF_WORDS);
const bytes = bytesOf(words);

function readLeaf(leaves: Int32Array, at: number): HyperLeaf {
  copyLeaf(leaves, at, words, 0);
  return { version: versionOf(words, 0), key: bytes.slice(-DIGEST_BYTES) };
}

/** The hash inputs of one bucket's leaves, followed by their hashes. */
let scratch = new Int32Array(0);

function hashLeaves({ hash, trie, leaves: { list, count } }: View): Uint8Array {
  if (scratch.length < 2 * count * BLOCK_WORDS) scratch = new Int32Array(4 * count * BLOCK_WORDS);
  for (let i = 0; i < count; i++) {
    scratch.set(TAG_WORDS, i * BLOCK_WORDS);
    copyLeaf(list, i * trie.stride, scratch, i * BLOCK_WORDS + TAG_WORDS.length);
  }
  const hashes = new Uint8Array(scratch.buffer, count * BLOCK_BYTES, count * DIGEST_BYTES);
  hash.blocks(new Uint8Array(scratch.buffer, 0, count * BLOCK_BYTES), hashes);
  return hashes;
}

/** Loads a bucket as a subtree. Opening another bucket invalidates the subtrees of this one. */
function openBucket(view: View, bucket: number): Subtree {
  const { hash, trie, leaves } = view;
  let hashes: Uint8Array | undefined;

  function over(from: number, to: number): Subtree {
    const middle = leaves.middle(from, to);
    const depth = to - from === 1 ? DEPTH_MAX : leaves.bits[middle]!;
    return {
      depth,
      leaf: () => readLeaf(leaves.list, from * trie.stride),
      half: (side) => (side === 0 ? over(from, middle) : over(middle, to)),
      value: (side) => (side === 0 ? valueOf(from, middle, depth + 1) : valueOf(middle, to, depth + 1)),
    };
  }

  function valueOf(from: number, to: number, depth: number): Uint8Array {
    if (to - from > 1) return valueAt(hash, over(from, to), depth);
    hashes ??= hashLeaves(view);
    return hashes.slice(from * DIGEST_BYTES, to * DIGEST_BYTES);
  }

  leaves.open(bucket);
  return over(0, leaves.count);
}
