// Merges leaves from memory into those of a file. Both are in key order.
import { type Eviction } from './evict.ts';
import { checksumOf, isLess, isSameKey } from './leaf.ts';

/**
 * Writes the leaves to `merged` in key order, and returns the filled part. Evicted leaves that are
 * shadowed are dropped and recorded in `shadowed`.
 */
export function mergeLeaves(
  stride: number,
  evicted: Int32Array,
  { leaves, shadowed }: Eviction,
  merged: Int32Array,
): Int32Array {
  let from = 0;
  let end = 0;
  for (let at = 0; at < leaves.length; at += stride) {
    let to = from;
    while (to < evicted.length && isLess(evicted, to, leaves, at)) to += stride;
    merged.set(evicted.subarray(from, to), end);
    end += to - from;
    merged.set(leaves.subarray(at, at + stride), end);
    end += stride;
    from = to;
    if (to === evicted.length || !isSameKey(evicted, to, leaves, at)) continue;
    shadowed.set([1, checksumOf(stride, evicted, to)], (2 * at) / stride);
    from += stride;
  }
  merged.set(evicted.subarray(from), end);
  return merged.subarray(0, end + evicted.length - from);
}
