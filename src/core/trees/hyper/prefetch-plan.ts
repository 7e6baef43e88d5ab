// Determines which evicted leaves a batch will read, for prefetching.
import { leavesOf } from './leaf.ts';
import { NONE, type Trie } from './trie.ts';
import { bucketsOf } from './walk-buckets.ts';

/** Words per extent: file, first leaf and count. */
export const NEEDED_WORDS = 3;

/** The extents of the buckets that these keys (32 bytes each) map to. */
export function neededLeaves(trie: Trie, keys: Uint8Array): Int32Array {
  if (trie.root === NONE) return new Int32Array(0);
  const buckets = bucketsOf(trie, trie.root, leavesOf(keys, 0, trie.stride));
  const needed = new Int32Array(buckets.length * NEEDED_WORDS);
  let to = 0;
  for (const bucket of buckets) {
    const { file, first, count } = trie.buckets.evicted(bucket);
    if (count === 0) continue;
    needed.set([file, first, count], to);
    to += NEEDED_WORDS;
  }
  return needed.subarray(0, to);
}
