// Visits the buckets of the hyper tree in the order of their keys.
import { bitOf, LEAF_WORDS, firstDifferingBit, prefixOf } from './leaf.ts';
import { NONE, type Trie } from './trie.ts';

/**
 * Visits buckets, starting at the one for leaf `start`, until `visit` returns false. `top` is the
 * bucket's depth.
 */
export function visitBuckets(
  trie: Trie,
  start: Int32Array | undefined,
  visit: (bucket: number, top: number) => boolean,
): void {
  const walk = (reference: number, top: number, from: Int32Array | undefined): boolean => {
    if (reference < 0) return visit(~reference, top);
    const depth = trie.depth(reference);
    const order = from ? compareSubtree(trie, reference, from) : 'behind';
    if (order === 'before') return true;
    const key = order === 'within' ? from : undefined;
    if (key && bitOf(key, 0, depth) === 1) return walk(trie.child(reference, 1), depth + 1, key);
    return (
      walk(trie.child(reference, 0), depth + 1, key) && walk(trie.child(reference, 1), depth + 1, undefined)
    );
  };
  if (trie.root !== NONE) walk(trie.root, 0, start);
}

/** Whether a node's subtree sorts before a key, sorts after it, or covers it. */
export function compareSubtree(trie: Trie, node: number, key: Int32Array): 'before' | 'within' | 'behind' {
  const below = trie.bucketBelow(node);
  const bit = firstDifferingBit(key, 0, trie.buckets.sample(below), trie.buckets.sampleAt(below));
  if (bit >= trie.depth(node)) return 'within';
  return bitOf(key, 0, bit) === 1 ? 'before' : 'behind';
}

/** The first key that belongs to a bucket at depth `top`, as a leaf. */
export function firstKey(trie: Trie, bucket: number, top: number): Int32Array {
  const at = trie.buckets.sampleAt(bucket);
  const bytes = new Uint8Array(trie.buckets.sample(bucket).slice(at, at + LEAF_WORDS).buffer);
  const end = 8 + (top >>> 3);
  if (end < bytes.length) bytes[end]! &= 0xff00 >> (top & 7);
  return new Int32Array(bytes.fill(0, end + 1).buffer);
}

/**
 * Routes leaves from `top` to their buckets. All advance one level at a time, so that the CPU can
 * overlap the memory reads.
 */
export function bucketsOf(trie: Trie, top: number, leaves: Int32Array): Int32Array {
  const { stride } = trie;
  const count = leaves.length / stride;
  const met = new Int32Array(count).fill(top);
  const prefixes = new Int32Array(count);
  const under = new Int32Array(count);
  for (let i = 0; i < count; i++) {
    prefixes[i] = prefixOf(leaves, i * stride);
    under[i] = i;
  }
  let underCount = top < 0 ? 0 : count;
  while (underCount > 0) {
    let still = 0;
    for (let i = 0; i < underCount; i++) {
      const at = under[i]!;
      const child = trie.childToward(met[at]!, prefixes[at]!, leaves, at * stride);
      met[at] = child;
      if (child >= 0) under[still++] = at;
    }
    underCount = still;
  }
  for (let i = 0; i < count; i++) met[i] = ~met[i]!;
  return met;
}
