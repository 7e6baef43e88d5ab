// Compares pruned trees with their definition, and checks that no altered one is accepted.
import { decodeHex, encodeHex } from '../../crypto/encoding.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { bitsOf, ReferenceHyper, rootOfPruned } from '../../../../testutils/reference/hyper.ts';
import { seededRandom, type Random, testSeed } from '../../../../testutils/fixtures/random.ts';
import { digestNear } from '../../../../testutils/fixtures/signed-log.ts';
import { EMPTY_ROOT } from './verify.ts';
import {
  keysQuery,
  checkPruned,
  leavesOf,
  type KeyQuery,
  type PrunedItem,
  type PrunedTree,
} from './multiproof.ts';
import { HyperTree } from './tree.ts';

const seed = testSeed();

interface Query {
  readonly requested: KeyQuery;
  /** The same query for the reference implementation: can a queried key have this prefix? */
  readonly queries: (bits: string) => boolean;
}

function aboutKeys(keys: readonly Uint8Array[]): Query {
  const all = keys.map((key) => bitsOf(encodeHex(key)));
  return { requested: keysQuery(keys), queries: (bits) => all.some((key) => key.startsWith(bits)) };
}

/** A tree whose keys often share long prefixes, and its reference implementation. */
function grow(random: Random, count: number) {
  const tree = new HyperTree(nativeHash);
  const reference = new ReferenceHyper();
  const keys: Uint8Array[] = [];
  for (let version = 0; version < count; version++) {
    const near = keys.length > 0 && random.chance(0.7);
    const key = near ? digestNear(random, random.pick(keys), random.below(256)) : random.bytes(32);
    keys.push(key);
    tree.stage(key, version);
    tree.commit();
    reference.add(encodeHex(key), version);
  }
  return { tree, reference, keys };
}

function queryFor(random: Random, keys: readonly Uint8Array[]): Query {
  const any = (): Uint8Array => {
    if (keys.length === 0 || random.chance(0.2)) return random.bytes(32);
    return random.chance(0.5) ? random.pick(keys) : digestNear(random, random.pick(keys), random.below(256));
  };
  return aboutKeys(Array.from({ length: 1 + random.below(6) }, any));
}

const asText = (tree: PrunedTree): string[] =>
  tree.map((item) => {
    if (typeof item === 'string') return item;
    return item instanceof Uint8Array ? encodeHex(item) : `${encodeHex(item.key)}:${item.version}`;
  });

it(`matches the reference for any query, seed ${seed} (QED_SEED repeats it)`, () => {
  const random = seededRandom(seed);
  for (let round = 0; round < 15; round++) {
    const { tree, reference, keys } = grow(random, random.pick([0, 1, 2, 3, random.below(30)]));
    for (let i = 0; i < 5; i++) {
      const { requested: keyQuery, queries } = queryFor(random, keys);
      const pruned = tree.prune(keyQuery);
      expect(asText(pruned)).toEqual(reference.prune(queries));
      const places = checkPruned(nativeHash, keyQuery, pruned, tree.root);
      expect(places?.filter(({ version }) => version !== null)).toMatchObject(leavesOf(pruned));
    }
  }
});

/**
 * Changes single items of the tree in random places, in every way that still gives a list of items.
 */
function* changes(random: Random, tree: PrunedTree): Generator<PrunedItem[]> {
  for (let count = 0; count < 10; count++) {
    const i = random.below(tree.length);
    const item = tree[i]!;
    const all: PrunedItem[] = ['node', 'empty', EMPTY_ROOT, random.bytes(32), random.pick(tree)];
    if (typeof item === 'object' && !(item instanceof Uint8Array)) {
      all.push({ ...item, version: item.version + 1 }, { ...item, key: digestNear(random, item.key, 255) });
    }
    yield tree.toSpliced(i, 1);
    for (const other of all) {
      if (other !== item) yield tree.with(i, other);
      yield tree.toSpliced(i, 0, other);
    }
    if (i > 0) yield tree.with(i, tree[i - 1]!).with(i - 1, item);
  }
}

it(`is canonical and bound to its root and query, seed ${seed}`, () => {
  const random = seededRandom(seed + 1);
  let rejected = 0;
  for (let round = 0; round < 12; round++) {
    const { tree, keys } = grow(random, 1 + random.below(20));
    const { requested: keyQuery } = queryFor(random, keys);
    const pruned = tree.prune(keyQuery);
    const text = asText(pruned).join(' ');
    for (const changed of changes(random, pruned)) {
      if (asText(changed).join(' ') === text) continue;
      expect(checkPruned(nativeHash, keyQuery, changed, tree.root)).toBeUndefined();
      rejected += 1;
    }
    expect(checkPruned(nativeHash, keyQuery, pruned, random.bytes(32))).toBeUndefined();
    // The proof is also valid for any query that reaches the same terminal nodes.
    const other = queryFor(random, keys).requested;
    const isResponse = asText(tree.prune(other)).join(' ') === text;
    expect(checkPruned(nativeHash, other, pruned, tree.root) !== undefined).toBe(isResponse);
  }
  expect(rejected).toBeGreaterThan(125);
});

it('rejects a non-canonical tree even if its root is signed', () => {
  const key = decodeHex('00'.repeat(31) + '01')!;
  const leaf = { key, version: 3 };
  const other = { key: decodeHex('80' + '00'.repeat(31))!, version: 4 };
  const rootOf = (tree: PrunedTree) => decodeHex(rootOfPruned(asText(tree)))!;
  const wrong: PrunedTree[] = [
    ['node', leaf, 'empty'],
    ['node', 'node', 'empty', 'empty', 'empty'],
    ['node', 'empty', leaf],
    ['node', other, leaf],
  ];
  const right: PrunedTree = ['node', leaf, other];
  expect(checkPruned(nativeHash, keysQuery([key, other.key]), right, rootOf(right))).toHaveLength(2);
  for (const tree of wrong) {
    const keyQuery = keysQuery([key, other.key]);
    expect(checkPruned(nativeHash, keyQuery, tree, rootOf(tree))).toBeUndefined();
  }
});

it('stops at the depth of a key, however deep a tree claims to be', () => {
  const deep: PrunedTree = Array.from({ length: 500_000 }, () => 'node');
  expect(checkPruned(nativeHash, keysQuery([EMPTY_ROOT]), deep, EMPTY_ROOT)).toBeUndefined();
});

it('reads the committed state while a batch is staged', () => {
  const random = seededRandom(5);
  const { tree, keys } = grow(random, 20);
  const keyQuery = keysQuery(keys.slice(0, 5));
  const before = tree.prune(keyQuery);
  const root = tree.root;
  tree.stage(random.bytes(32 * 50), 20);
  expect(tree.prune(keyQuery)).toEqual(before);
  expect(checkPruned(nativeHash, keyQuery, tree.prune(keyQuery), root)).toBeDefined();
});
