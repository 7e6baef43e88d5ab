import { nativeHash } from '../../crypto/hash-node.ts';
import { decodeHex, encodeHex } from '../../crypto/encoding.ts';
import { digestNear } from '../../../../testutils/fixtures/signed-log.ts';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';
import { ReferenceHyper } from '../../../../testutils/reference/hyper.ts';
import { MemoryLeafFiles } from '../../../../testutils/fakes/leaf-files.ts';
import { type Eviction } from './evict.ts';
import { HyperTree } from './tree.ts';

const seed = testSeed();

it(`matches the reference during eviction and copying, seed ${seed} (QED_SEED repeats it)`, () => {
  let moves = 0;
  let copies = 0;
  for (const memory of [3000, 10_000]) {
    const random = seededRandom(seed + memory);
    const files = new MemoryLeafFiles();
    let tree = new HyperTree(nativeHash, { files, memory });
    const reference = new ReferenceHyper();
    const known: Uint8Array[] = [];
    const parts: Eviction[] = [];
    let file: number | undefined;
    let copy: ReturnType<HyperTree['copy']> | undefined;
    let pieces: Int32Array[] = [];
    let version = 0;
    for (let batch = 0; batch < 35; batch++) {
      // Collecting, committing and copying may all overlap with inserts.
      if (file !== undefined && random.chance(0.5)) {
        tree.commitEviction(file, parts.shift()!);
        if (parts.length === 0) file = undefined;
        moves += 1;
      } else if (file === undefined && (tree.isFull || parts.length > 0)) {
        const part = tree.collectEviction(random.pick([20, 200]));
        if (part) parts.push(part);
        // Parts that are gathered after some more batches go into the same file.
        if (parts.length > 0 && (!part || random.chance(0.5))) file = files.write(parts);
      }
      if (copy && random.chance(0.5)) {
        const loaded = new HyperTree(nativeHash, { files, memory });
        const all = [...pieces, ...Array.from(copy.pieces, (piece) => piece.slice())];
        loaded.load(copy.head, (piece) => piece.set(all.shift()!));
        expect(loaded.root).toEqual(copy.head.digest);
        for (const key of known.slice(0, 20))
          expect(loaded.versionOf(key)).toBe(
            behind(reference.versions.get(encodeHex(key)), copy.head.version),
          );
        // The log is reopened.
        if (parts.length === 0 && copy.head.version === version) tree = loaded;
        copy = undefined;
        copies += 1;
      } else if (!copy) {
        copy = tree.copy();
        const first = copy.pieces.next();
        pieces = random.chance(0.5) && !first.done ? [first.value.slice()] : [];
        if (pieces.length === 0) copy = undefined;
      }
      const keys = Array.from({ length: 1 + random.below(40) }, () =>
        known.length > 0 && random.chance(0.3)
          ? digestNear(random, random.pick(known), random.below(256))
          : random.bytes(32),
      );
      const staged = tree.stage(decodeHex(keys.map(encodeHex).join(''))!, version);
      for (const [i, key] of keys.entries()) reference.add(encodeHex(key), version + i);
      known.push(...keys);
      version += keys.length;
      expect(encodeHex(staged)).toBe(reference.root());
      tree.commit();
      expect(tree.size).toBe(reference.versions.size);
      for (const key of [random.pick(known), digestNear(random, random.pick(known), random.below(256))]) {
        const { version: found, path, leaf } = tree.prove(key);
        const shown = {
          version: found,
          path: path.map((hash) => hash && encodeHex(hash)),
          leaf: leaf && { key: encodeHex(leaf.key), version: leaf.version },
        };
        expect(shown).toEqual(reference.prove(encodeHex(key)));
      }
    }
  }
  expect(moves).toBeGreaterThan(2);
  expect(copies).toBeGreaterThan(2);
});

it('signals backpressure during a large copy and clears it afterwards', () => {
  const random = seededRandom(6);
  const tree = new HyperTree(nativeHash, { files: new MemoryLeafFiles(), memory: 200_000 });
  const add = (): void => {
    tree.stage(random.bytes(1_000 * 32), tree.version);
    tree.commit();
  };
  add();
  const { pieces } = tree.copy();
  expect(tree.isCopyLarge).toBe(false);
  for (let batch = 0; batch < 3; batch++) add();
  expect(tree.isCopyLarge).toBe(true);
  for (const piece of pieces) expect(piece.length).toBeGreaterThan(0);
  expect(tree.isCopyLarge).toBe(false);
});

/** The state of a key before `version`. */
function behind(found: number | undefined, version: number): number | undefined {
  return found !== undefined && found < version ? found : undefined;
}
