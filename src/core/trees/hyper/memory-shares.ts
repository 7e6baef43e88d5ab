// Divides one memory limit between two trees, in proportion to their keys.
import { type HyperTree } from './tree.ts';

type Sharing = Pick<HyperTree, 'size' | 'allocatedBytes' | 'memory'>;

/** The smallest share, which keeps a small tree in memory beside a large one. */
const SHARE_MIN = 1 / 16;

/** Sets the limits of both trees. */
export function shareMemory(memory: number, a: Sharing, b: Sharing): void {
  a.memory = limitOf(memory, a, b);
  b.memory = limitOf(memory, b, a);
}

function limitOf(memory: number, own: Sharing, other: Sharing): number {
  const share = Math.min(1 - SHARE_MIN, (own.size + 1) / (own.size + other.size + 2));
  // A tree never returns memory, so the other one cannot take it over when the proportion changes.
  // Over the limit, for example after it was lowered, both shrink by the same factor.
  const allocated = Math.max(memory, own.allocatedBytes + other.allocatedBytes);
  const available = memory * (1 - other.allocatedBytes / allocated);
  return Math.max(SHARE_MIN * memory, Math.min(share * memory, available));
}
