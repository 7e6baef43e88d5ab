import { MemoryLeafFiles } from '../../../../testutils/fakes/leaf-files.ts';
import { type Random, seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';
import { ReferenceHyper } from '../../../../testutils/reference/hyper.ts';
import { decodeHex, encodeHex } from '../../crypto/encoding.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { type Eviction } from './evict.ts';
import { COUNTED_WORDS } from './leaf.ts';
import { shareMemory } from './memory-shares.ts';
import { type Latest } from './sorted-leaves.ts';
import { HyperTree } from './tree.ts';
import { checkMember } from './verify.ts';

const seed = testSeed();

/** A known key, a new key, or a key that shares a prefix with a known one. */
function anyKey(random: Random, known: readonly string[]): string {
  const fresh = encodeHex(random.bytes(32));
  if (known.length === 0 || random.chance(0.3)) return fresh;
  const shared = random.chance(0.9) ? 64 : random.below(64);
  return random.pick(known).slice(0, shared) + fresh.slice(shared);
}

function rootOf(model: ReadonlyMap<string, Latest>): string {
  const reference = new ReferenceHyper();
  for (const [key, { version }] of model) reference.add(key, version);
  return reference.root();
}

/** Stages a random batch, and usually commits it to the tree and the model. */
function update(random: Random, tree: HyperTree, model: Map<string, Latest>, count: number): void {
  const known = [...model.keys()];
  const keys = [...new Set(Array.from({ length: count }, () => anyKey(random, known)))];
  // Both numbers soon need more than 32 bits.
  const versions = Float64Array.from(keys, () => tree.version + random.below(2 ** 30));
  const counts = Float64Array.from(keys, () => 1 + random.below(2 ** 32));
  const { previous } = tree.stageLatest(
    decodeHex(keys.join(''))!,
    { versions, counts },
    tree.version + 2 ** 30,
  );
  expect([...previous.versions]).toEqual(keys.map((key) => model.get(key)?.version ?? 0));
  expect([...previous.counts]).toEqual(keys.map((key) => model.get(key)?.count ?? 0));
  expect(tree.latest(decodeHex(keys[0]!)!)).toEqual(model.get(keys[0]!));
  if (random.chance(0.1)) {
    tree.discard();
    return;
  }
  tree.commit();
  for (const [i, key] of keys.entries())
    model.set(key, { version: versions[i]!, count: (model.get(key)?.count ?? 0) + counts[i]! });
}

function expectSame(tree: HyperTree, model: ReadonlyMap<string, Latest>): void {
  const keys = [...model.keys()].map((key) => decodeHex(key)!);
  expect([tree.size, encodeHex(tree.root)]).toEqual([model.size, rootOf(model)]);
  expect(JSON.stringify(keys.map((key) => tree.latest(key)))).toBe(JSON.stringify([...model.values()]));
  for (const key of keys.slice(0, 5))
    expect(checkMember(nativeHash, key, tree.latest(key)!.version, tree.prove(key).path, tree.root)).toBe(
      true,
    );
}

function evictAll(tree: HyperTree, files: MemoryLeafFiles): number {
  const parts: Eviction[] = [];
  for (let part = tree.collectEviction(200); part; part = tree.collectEviction(200))
    if (part.count > 0) parts.push(part);
  const file = files.write(parts);
  return parts.reduce((sum, part) => sum + tree.commitEviction(file, part), 0);
}

it.each([2_000, 1e6])(
  `matches a map during eviction and reloading, with %d bytes, seed ${seed}`,
  (memory) => {
    const random = seededRandom(seed + memory);
    const options = { files: new MemoryLeafFiles(COUNTED_WORDS), memory, latestWins: true };
    const model = new Map<string, Latest>();
    const parts: Eviction[] = [];
    let tree = new HyperTree(nativeHash, options);
    let file: number | undefined;
    let dropped = 0;
    for (let batch = 1; batch <= 60; batch++) {
      // Batches run between the collection of a part and its commit.
      update(random, tree, model, batch === 50 ? 1_500 : 1 + random.below(30));
      if (file === undefined) {
        const part = tree.collectEviction(random.pick([20, 200]));
        if (part?.count) parts.push(part);
        if (parts.length > 0 && (!part || random.chance(0.5))) file = options.files.write(parts);
      } else {
        dropped += parts[0]!.count - tree.commitEviction(file, parts.shift()!);
        if (parts.length === 0) file = undefined;
      }
      if (batch % 30 !== 0) continue;
      // A crash loses the pending eviction and the batch that followed the start of the image.
      const { head, pieces } = tree.copy();
      update(random, tree, new Map(model), 30);
      const all = Array.from(pieces, (piece) => piece.slice());
      tree = new HyperTree(nativeHash, options);
      tree.load(head, (piece) => piece.set(all.shift()!));
      parts.length = 0;
      file = undefined;
      expectSame(tree, model);
    }
    expect(dropped).toBeGreaterThan(10);
    for (let pass = 0; pass < 2; pass++) evictAll(tree, options.files);
    expect(tree.filed).toBe(model.size);
    expectSame(tree, model);
  },
);

function setAll(tree: HyperTree, keys: Uint8Array, version = tree.version): void {
  const filled = (value: number): Float64Array => new Float64Array(keys.length / 32).fill(value);
  tree.stageLatest(keys, { versions: filled(version), counts: filled(1) }, version + 1);
  tree.commit();
}

it('keeps one leaf per key in files, and covers its count with the checksum', () => {
  const files = new MemoryLeafFiles(COUNTED_WORDS);
  const tree = new HyperTree(nativeHash, { files, latestWins: true });
  const keys = seededRandom(1).bytes(32 * 100);
  for (let round = 0; round < 3; round++) {
    setAll(tree, keys);
    expect(evictAll(tree, files)).toBe(100);
  }
  expect(tree.latest(keys.subarray(0, 32))).toEqual({ version: 2, count: 3 });
  const read = files.read.bind(files);
  files.read = (file, first, count, to) => {
    read(file, first, count, to);
    to[COUNTED_WORDS - 1]! ^= 1;
  };
  expect(() => tree.latest(keys.subarray(0, 32))).toThrow('have changed');
});

it('rejects duplicate keys and versions that do not increase', () => {
  const tree = new HyperTree(nativeHash, { latestWins: true });
  expect(() => setAll(tree, new Uint8Array(64))).toThrow('distinct');
  setAll(tree, new Uint8Array(32), 5);
  expect(() => setAll(tree, new Uint8Array(32), 5)).toThrow('must increase');
});

it.each([
  ['from the start', 0],
  ['after the hyper tree has filled the memory', 10_000],
])('shares one memory limit with unique labels %s', (_when, from) => {
  const random = seededRandom(2);
  const memory = 400_000;
  const hyperFiles = new MemoryLeafFiles();
  const indexFiles = new MemoryLeafFiles(COUNTED_WORDS);
  const hyper = new HyperTree(nativeHash, { files: hyperFiles });
  const index = new HyperTree(nativeHash, { files: indexFiles, latestWins: true });
  const common = random.bytes(32 * 50);
  for (let version = 0; version < from + 7_000; version += 100) {
    hyper.stage(random.bytes(32 * 100), version);
    hyper.commit();
    setAll(index, version < from ? common : random.bytes(32 * 100));
    shareMemory(memory, hyper, index);
    while (hyper.isFull) evictAll(hyper, hyperFiles);
    while (index.isFull) evictAll(index, indexFiles);
    if (version < from) expect(index.filed).toBe(0);
  }
  expect(hyper.allocatedBytes + index.allocatedBytes).toBeLessThan(1.25 * memory);
});
