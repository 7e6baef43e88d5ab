// The memory limit is only measurable with many keys.
import { nativeHash } from '../../crypto/hash-node.ts';
import { encodeU64 } from '../../crypto/encoding.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { MemoryLeafFiles } from '../../../../testutils/fakes/leaf-files.ts';
import { type Eviction } from './evict.ts';
import { HyperTree } from './tree.ts';

it.each(['in any order', 'in rising order'])(
  'stays within its memory limit when keys arrive %s, and after reopening',
  (order) => {
    const random = seededRandom(5);
    const files = new MemoryLeafFiles();
    const memory = 100_000;
    let tree = new HyperTree(nativeHash, { files, memory });
    const needed: number[] = [];
    for (let version = 0; version < 60_000; version += 500) {
      if (version % 5_000 === 0) {
        const { head, pieces } = tree.copy();
        const all = Array.from(pieces, (piece) => piece.slice());
        tree = new HyperTree(nativeHash, { files, memory });
        tree.load(head, (piece) => piece.set(all.shift()!));
      }
      const keys = random.bytes(500 * 32);
      // A common prefix followed by a counter.
      if (order === 'in rising order') for (let i = 0; i < 500; i++) keys.set(encodeU64(version + i), i * 32);
      tree.stage(keys, version);
      tree.commit();
      while (tree.isFull) {
        const parts: Eviction[] = [];
        for (let part = tree.collectEviction(200); part; part = tree.collectEviction(200)) parts.push(part);
        const file = files.write(parts);
        for (const part of parts) tree.commitEviction(file, part);
      }
      const { nodes, cells } = tree.copy().head.counts;
      const used = [nodes, cells].map(({ count, freeCount }) => count - freeCount);
      needed.push(20 * used[0]! + 64 * used[1]!);
    }
    expect(Math.max(...needed)).toBeLessThan(1.5 * memory);
  },
);
