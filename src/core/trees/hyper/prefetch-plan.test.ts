import { nativeHash } from '../../crypto/hash-node.ts';
import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { NEEDED_WORDS } from './prefetch-plan.ts';
import { HyperTree } from './tree.ts';

it('lists the leaves that a batch reads from files', () => {
  const random = seededRandom(9);
  const read: string[] = [];
  const files = {
    read: (file: number, first: number, count: number) => void read.push(`${file} ${first} ${count}`),
    corrupt: (_file: number, why: string) => new Error(why) as never,
  };
  const tree = new HyperTree(nativeHash, { files, memory: 10_000 });
  expect(tree.needed(random.bytes(32))).toHaveLength(0);
  tree.stage(random.bytes(32 * 300), 0);
  tree.commit();
  const part = tree.collectEviction(200)!;
  tree.commitEviction(1, part);
  // Some of the keys belong to buckets that are still in memory.
  const keys = random.bytes(32 * 50);
  // The keys' offset in the buffer must not matter.
  const needed = tree.needed(Buffer.concat([Buffer.alloc(7), keys]).subarray(7));
  const rows = Array.from({ length: needed.length / NEEDED_WORDS }, (_, i) =>
    needed.slice(i * NEEDED_WORDS, (i + 1) * NEEDED_WORDS).join(' '),
  );
  expect(rows.length).toBeGreaterThan(10);
  expect(rows.length).toBeLessThan(50);
  for (let i = 0; i < 50; i++) {
    try {
      tree.stage(keys.slice(32 * i, 32 * i + 32), 300);
      tree.discard();
    } catch {
      // The leaves that were read are empty, so their checksum is wrong.
    }
  }
  expect(new Set(read)).toEqual(new Set(rows));
});
