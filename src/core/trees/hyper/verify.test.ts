// Soundness: an attacker who chooses the events cannot forge a proof.
import { concat, encodeHex, encodeU64, equalBytes } from '../../crypto/encoding.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { seededRandom, type Random } from '../../../../testutils/fixtures/random.ts';
import {
  checkAbsent,
  checkMember,
  EMPTY_ROOT,
  hashLeaf,
  hashPair,
  isTagged,
  keyBit,
  LEAF_TAG,
  type HyperLeaf,
  type HyperPath,
} from './verify.ts';
import { keysQuery, checkPruned, type KeyQuery, type PrunedItem, type PrunedTree } from './multiproof.ts';

/**
 * A place that can be reached from the root when every hash input is read as a pair of child
 * values, even if it was a leaf or an event.
 */
interface Place {
  readonly value: Uint8Array;
  readonly bits: readonly number[];
  readonly path: HyperPath;
}

/** The input of every hash computed so far, by its digest. */
type Inputs = Map<string, Uint8Array>;

function know(inputs: Inputs, input: Uint8Array): Uint8Array {
  const digest = nativeHash.digest(input);
  inputs.set(encodeHex(digest), input);
  return digest;
}

function* placesBelow(inputs: Inputs, place: Place): Generator<Place> {
  yield place;
  const input = inputs.get(encodeHex(place.value));
  if (input === undefined) return;
  const halves = [input.subarray(0, 32), input.subarray(32)] as const;
  for (const bit of [0, 1] as const) {
    const sibling = halves[1 - bit]!;
    const path = [equalBytes(sibling, EMPTY_ROOT) ? null : sibling, ...place.path];
    yield* placesBelow(inputs, { value: halves[bit], bits: [...place.bits, bit], path });
  }
}

/** Records the inputs of all hashes of a tree, built from its definition. Returns the root. */
function learnTree(
  inputs: Inputs,
  leaves: readonly (readonly [Uint8Array, number])[],
  depth = 0,
): Uint8Array {
  const [first, ...others] = leaves;
  if (first === undefined) return EMPTY_ROOT;
  if (others.length === 0) return know(inputs, concat(LEAF_TAG, encodeU64(first[1]), first[0]));
  const side = (bit: number) =>
    learnTree(
      inputs,
      leaves.filter(([key]) => keyBit(key, depth) === bit),
      depth + 1,
    );
  return know(inputs, concat(side(0), side(1)));
}

const GHOSTS = [new Uint8Array(32).fill(0xff), new Uint8Array(32).fill(0x01), new Uint8Array(32).fill(0xaa)];

/**
 * An event of 64 bytes that can be read as a leaf, as a node with one empty child, or as a node
 * above known values.
 */
function hostileEvent(random: Random, known: readonly Uint8Array[]): Uint8Array {
  const any = () => random.pick([EMPTY_ROOT, random.bytes(32), ...known, ...GHOSTS]);
  if (random.chance(0.5))
    return concat(LEAF_TAG, encodeU64(random.below(9)), random.pick([...known, ...GHOSTS]));
  return concat(any(), any());
}

it('is sound for crafted 64-byte events: all paths of 300 small trees', () => {
  const random = seededRandom(11);
  const count = { true: 0, falseBelowLeaf: 0 };
  for (let round = 0; round < 300; round++) {
    const inputs: Inputs = new Map();
    const keys: Uint8Array[] = [];
    for (let left = 1 + random.below(5); left > 0; left--)
      keys.push(know(inputs, hostileEvent(random, keys)));
    const versions = new Map(keys.map((key, version) => [encodeHex(key), version] as const).reverse());
    const leaves = [...versions.values()].map((version) => [keys[version]!, version] as const);
    const root = learnTree(inputs, leaves);

    for (const { value, bits, path } of placesBelow(inputs, { value: root, bits: [], path: [] })) {
      const input = inputs.get(encodeHex(value));
      const isLeaf = input !== undefined && equalBytes(input.subarray(0, 24), LEAF_TAG);
      if (!isLeaf && !equalBytes(value, EMPTY_ROOT)) continue;
      const leaf = isLeaf ? { key: input.subarray(32), version: input[31]! } : null;
      const belongsHere = (key: Uint8Array) => bits.every((bit, i) => keyBit(key, i) === bit);
      if (leaf !== null && !belongsHere(leaf.key)) continue;
      for (const key of [...keys, ...GHOSTS].filter(belongsHere)) {
        const first = versions.get(encodeHex(key));
        const isMember = leaf !== null && equalBytes(leaf.key, key);
        const reports = isMember
          ? checkMember(nativeHash, key, leaf.version, path, root)
          : checkAbsent(nativeHash, key, leaf, path, root);
        const isTrue = first === (isMember ? leaf.version : undefined);
        if (reports) count.true += 1;
        if (reports && !isTrue) throw new Error(`round ${round}: a false word about ${encodeHex(key)} holds`);
        // All these paths lead to the root. They are rejected only by the rule about tagged
        // siblings.
        if (!isTrue) count.falseBelowLeaf += 1;
      }
    }
  }
  expect(count.true).toBeGreaterThan(1000);
  expect(count.falseBelowLeaf).toBeGreaterThan(100);
});

it('proves no absence with a leaf that is misplaced or has the key, even if the root is signed', () => {
  const key = new Uint8Array(32).fill(0x01);
  const sibling = new Uint8Array(32).fill(0xab);
  const provesAbsence = (byte: number) => {
    const other = { key: new Uint8Array(32).fill(byte), version: 0 };
    const root = hashPair(nativeHash, hashLeaf(nativeHash, other), sibling);
    return checkAbsent(nativeHash, key, other, [sibling], root);
  };
  expect([0x7f, 0x80, 0x01].map(provesAbsence)).toEqual([true, false, false]);
});

/** The leaf that a hash input shows, if it begins with the leaf tag. */
function leafIn(input: Uint8Array | undefined): HyperLeaf | undefined {
  return input && isTagged(input) ? { key: input.subarray(32), version: input[31]! } : undefined;
}

/** All pruned trees with this hash that an attacker can build for a query from known preimages. */
function* treesOf(inputs: Inputs, value: Uint8Array, keyQuery: KeyQuery | undefined): Generator<PrunedTree> {
  if (equalBytes(value, EMPTY_ROOT)) yield ['empty'];
  else if (!keyQuery) yield [value];
  if (!keyQuery) return;
  const input = inputs.get(encodeHex(value));
  const leaf = leafIn(input);
  if (leaf) yield [leaf];
  if (!input) return;
  for (const left of treesOf(inputs, input.subarray(0, 32), keyQuery.half(0))) {
    for (const right of treesOf(inputs, input.subarray(32), keyQuery.half(1)))
      yield ['node', ...left, ...right];
  }
}

it('is unambiguous for crafted 64-byte events: all pruned trees of 400 small trees', () => {
  const random = seededRandom(12);
  const count = { true: 0, falseByTag: 0 };
  const isHashOfTag = (item: PrunedItem) => item instanceof Uint8Array && isTagged(item);
  for (let round = 0; round < 400; round++) {
    const inputs: Inputs = new Map();
    const keys: Uint8Array[] = [];
    for (let left = 1 + random.below(5); left > 0; left--)
      keys.push(know(inputs, hostileEvent(random, keys)));
    const versions = new Map(keys.map((key, version) => [encodeHex(key), version] as const).reverse());
    const root = learnTree(
      inputs,
      [...versions.values()].map((version) => [keys[version]!, version] as const),
    );

    for (const first of [...keys, ...GHOSTS]) {
      const query = [first, random.pick([...keys, ...GHOSTS])];
      for (const tree of treesOf(inputs, root, keysQuery(query))) {
        const places = checkPruned(nativeHash, keysQuery(query), tree, root);
        if (!places) {
          if (tree.some(isHashOfTag)) count.falseByTag += 1;
          continue;
        }
        count.true += 1;
        for (const key of query) {
          const shown = places.find((place) => equalBytes(place.key, key))?.version ?? undefined;
          if (shown !== versions.get(encodeHex(key)))
            throw new Error(`round ${round}: a false word about ${encodeHex(key)} holds`);
        }
      }
    }
  }
  expect(count.true).toBeGreaterThan(1000);
  expect(count.falseByTag).toBeGreaterThan(100);
});
