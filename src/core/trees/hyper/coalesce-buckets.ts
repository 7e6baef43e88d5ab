// Coalesces adjacent buckets after their leaves are evicted to the same file. Bursts of nearby
// keys split buckets; without coalescing, memory use would grow with the log.
import { bitOf } from './leaf.ts';
import { type Trie } from './trie.ts';
import { compareSubtree } from './walk-buckets.ts';

/** Coalesces buckets, from the bucket of `start` up to the first one that is not in `file`. */
export function coalesceBuckets(trie: Trie, start: Int32Array, file: number): void {
  let isOver = false;
  /** Returns the replacement for `reference`. */
  const walk = (reference: number, from: Int32Array | undefined): number => {
    if (reference < 0) {
      isOver = trie.buckets.evicted(~reference).file !== file;
      return reference;
    }
    const order = from ? compareSubtree(trie, reference, from) : 'behind';
    if (order === 'before') return reference;
    const key = order === 'within' ? from : undefined;
    const first = key ? bitOf(key, 0, trie.depth(reference)) : 0;
    for (let side = first; side < 2 && !isOver; side++) {
      const child = trie.child(reference, side);
      const coalesced = walk(child, side === first ? key : undefined);
      if (coalesced === child) continue;
      trie.beforeWrite(reference, trie.block(reference));
      trie.setChild(reference, side, coalesced);
    }
    // Later buckets are not part of this eviction.
    const bucket = isOver ? undefined : trie.coalesce(reference);
    return bucket === undefined ? reference : ~bucket;
  };
  trie.root = walk(trie.root, start);
}
