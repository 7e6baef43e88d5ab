// A window must give the roots that its batches give one by one.
import { MemoryLeafFiles } from '../../../../testutils/fakes/leaf-files.ts';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';
import { seedList } from '../../../../testutils/fixtures/seeds.ts';
import { digestNear } from '../../../../testutils/fixtures/signed-log.ts';
import { concatAll, decodeHex, encodeHex } from '../../crypto/encoding.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { COUNTED_WORDS, LEAF_WORDS } from './leaf.ts';
import { HyperTree } from './tree.ts';
import { Window } from './window.ts';

/** Commits the batches as one window, and returns their roots. */
function insert(tree: HyperTree, latestWins: boolean, batches: readonly Uint8Array[][]): string {
  const starts: number[] = [];
  const versionsOf = new Map<string, number[]>();
  let end = tree.version;
  for (const batch of batches) {
    starts.push(end);
    for (const [key, version] of new Map(batch.map((one) => [encodeHex(one), end++])))
      versionsOf.set(key, [...(versionsOf.get(key) ?? []), version]);
  }
  const window = new Window(starts);
  const keys = decodeHex([...versionsOf.keys()].join(''))!;
  const earlier = [...versionsOf.values()];
  const versions = Float64Array.from(earlier, (list) => list.pop()!);
  const roots = latestWins
    ? tree.stageLatest(keys, { versions, counts: versions.map(() => 1) }, end, window, earlier).root
    : tree.stage(concatAll(batches.flat()), tree.version, window);
  tree.commit();
  return encodeHex(roots);
}

describe.each([false, true])('with latestWins %s', (latestWins) => {
  it.each(seedList(6, testSeed()))('has the root after each batch, seed %i', (seed) => {
    const random = seededRandom(seed);
    const files = new MemoryLeafFiles(latestWins ? COUNTED_WORDS : LEAF_WORDS);
    const tree = new HyperTree(nativeHash, { latestWins, files, memory: 4_000 });
    const reference = new HyperTree(nativeHash, { latestWins });
    const known = [random.bytes(32)];

    /** The first keys share a long prefix, so that later ones split the edges of stored nodes. */
    function nextKey(): Uint8Array {
      if (random.chance(0.3)) return random.pick(known);
      const bits = known.length < 30 ? 40 + random.below(216) : random.below(random.pick([8, 60]));
      known.push(digestNear(random, random.pick(known), bits));
      return known.at(-1)!;
    }

    for (let round = 0; round < 20; round++) {
      const batches = Array.from({ length: random.pick([1, 2, 5, 30]) }, () =>
        Array.from({ length: random.pick([1, 1, 2, 9]) }, nextKey),
      );
      const expected = batches.map((batch) => insert(reference, latestWins, [batch]));
      expect(insert(tree, latestWins, batches)).toBe(expected.join(''));
      const part = round > 5 && tree.collectEviction(100);
      if (part && part.count > 0) tree.commitEviction(files.write([part]), part);
    }
    expect(tree.filed).toBeGreaterThan(0);
    expect(() => [...tree.check()]).not.toThrow();
  });
});
