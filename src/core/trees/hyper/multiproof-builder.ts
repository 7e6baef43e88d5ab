// Builds a pruned tree (multiproof.ts), visiting only the queried branches. Levels omitted by the
// trie's path compression are expanded.
import { type Hash } from '../../crypto/hash.ts';
import { DEPTH_MAX, keyBit } from './verify.ts';
import { type Subtree, valueAt } from './subtree.ts';
import { type KeyQuery, type PrunedItem, type PrunedTree } from './multiproof.ts';

export function prune(hash: Hash, root: Subtree, keyQuery: KeyQuery): PrunedTree {
  const items: PrunedItem[] = [];
  const walk = (subtree: Subtree, top: number, query: KeyQuery): void => {
    if (subtree.depth === DEPTH_MAX) {
      items.push(subtree.leaf());
      return;
    }
    let emptyRight = 0;
    let here: KeyQuery | undefined = query;
    if (top < subtree.depth) {
      const { key } = subtree.leaf();
      for (let level = top; here !== undefined && level < subtree.depth; level++) {
        const bit = keyBit(key, level);
        items.push('node');
        if (bit === 1) items.push('empty');
        else emptyRight += 1;
        here = here.half(bit);
        if (here === undefined) items.push(valueAt(hash, subtree, level + 1));
      }
    }
    if (here !== undefined) {
      items.push('node');
      for (const bit of [0, 1] as const) {
        const half = here.half(bit);
        if (half === undefined) items.push(subtree.value(bit));
        else walk(subtree.half(bit), subtree.depth + 1, half);
      }
    }
    for (; emptyRight > 0; emptyRight--) items.push('empty');
  };
  walk(root, 0, keyQuery);
  return items;
}
