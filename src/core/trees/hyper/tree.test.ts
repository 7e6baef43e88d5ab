import { nativeHash } from '../../crypto/hash-node.ts';
import { portableHash } from '../../crypto/hash.ts';
import { ReferenceHyper } from '../../../../testutils/reference/hyper.ts';
import { seededRandom, type Random } from '../../../../testutils/fixtures/random.ts';
import { checkAbsent, checkMember, type HyperPath } from './verify.ts';
import { HyperTree } from './tree.ts';
import { seedList } from '../../../../testutils/fixtures/seeds.ts';

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const unhex = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'hex'));
const joined = (keys: readonly string[]): Uint8Array => unhex(keys.join(''));

/**
 * Random keys, and keys that share a random number of leading bits, up to 255, with an earlier key.
 */
function makeKey(random: Random, earlier: readonly string[]): string {
  if (earlier.length === 0 || random.chance(0.5)) return hex(random.bytes(32));
  const key = unhex(random.pick(earlier));
  if (random.chance(0.15)) return hex(key);
  const shared = random.chance(0.3) ? 255 - random.below(3) : random.below(256);
  const fresh = random.bytes(32);
  for (let i = shared; i < 256; i++) {
    const mask = 0x80 >> (i & 7);
    const source = i === shared ? ~key[i >> 3]! : fresh[i >> 3]!;
    key[i >> 3] = (key[i >> 3]! & ~mask) | (source & mask);
  }
  return hex(key);
}

function checkQuery(tree: HyperTree, reference: ReferenceHyper, key: string): void {
  const proof = tree.prove(unhex(key));
  const shown = {
    version: proof.version,
    path: proof.path.map((hash) => hash && hex(hash)),
    leaf: proof.leaf && { key: hex(proof.leaf.key), version: proof.leaf.version },
  };
  expect(shown).toEqual(reference.prove(key));
  const root = tree.root;
  const holds =
    proof.version === null
      ? checkAbsent(nativeHash, unhex(key), proof.leaf, proof.path, root)
      : checkMember(nativeHash, unhex(key), proof.version, proof.path, root);
  expect(holds).toBe(true);
}

describe('hyper tree', () => {
  it('starts empty, with the empty root and an empty absence proof', () => {
    const tree = new HyperTree(nativeHash);
    expect(hex(tree.root)).toBe('00'.repeat(32));
    expect(tree.prove(new Uint8Array(32))).toEqual({ version: null, path: [], leaf: null });
    expect(tree.size).toBe(0);
  });

  it.each(seedList(2))('matches the reference after every batch, seed %i', (seed) => {
    const random = seededRandom(seed);
    const tree = new HyperTree(seed % 4 === 0 ? portableHash : nativeHash);
    const reference = new ReferenceHyper();
    const known: string[] = [];
    let version = random.below(2) * 2 ** 40;
    for (let batch = 0; batch < 6; batch++) {
      const keys = Array.from({ length: 1 + random.below(20) }, () => {
        const key = makeKey(random, known);
        known.push(key);
        return key;
      });
      const before = hex(tree.root);
      if (random.chance(0.3)) {
        tree.stage(joined([...keys, hex(random.bytes(32))]), version);
        tree.discard();
      }
      const staged = hex(tree.stage(joined(keys), version));
      expect(hex(tree.root)).toBe(before);
      checkQuery(tree, reference, keys[0]!);
      for (const [i, key] of keys.entries()) reference.add(key, version + i);
      tree.commit();
      version += keys.length;
      expect(staged).toBe(reference.root());
      expect(hex(tree.root)).toBe(staged);
      expect(tree.size).toBe(reference.versions.size);
      for (let i = 0; i < 6; i++) checkQuery(tree, reference, makeKey(random, known));
    }
    for (const key of known) checkQuery(tree, reference, key);
  });

  it('gives the same root however the keys are cut into batches', () => {
    const random = seededRandom(99);
    const keys = Array.from({ length: 3000 }, () => hex(random.bytes(32)));
    const whole = new HyperTree(nativeHash);
    whole.stage(joined(keys), 0);
    whole.commit();
    const pieces = new HyperTree(nativeHash);
    for (let at = 0; at < keys.length;) {
      const count = Math.min(1 + random.below(400), keys.length - at);
      pieces.stage(joined(keys.slice(at, at + count)), at);
      pieces.commit();
      at += count;
    }
    expect(hex(pieces.root)).toBe(hex(whole.root));
  });

  it('gives the same root for large batches with known keys and discards', () => {
    const random = seededRandom(98);
    const tree = new HyperTree(nativeHash);
    const alone = new HyperTree(nativeHash);
    let keys = random.bytes(32 * 1500);
    let version = 0;
    for (let batch = 0; batch < 12; batch++) {
      if (random.chance(0.2)) {
        tree.stage(random.bytes(32 * 1000), version);
        tree.discard();
      }
      tree.stage(keys, version);
      tree.commit();
      for (let at = 0; at < keys.length; at += 32 * 100) {
        alone.stage(keys.subarray(at, at + 32 * 100), version + at / 32);
        alone.commit();
      }
      expect(hex(tree.root)).toBe(hex(alone.root));
      expect(tree.size).toBe(alone.size);
      version += keys.length / 32;
      // Some keys are there already, sometimes all of one half.
      const isNew = random.chance(0.5) ? 0x80 : 0;
      const known = keys;
      keys = random.bytes(32 * (600 + random.below(1500)));
      for (let at = 0; at < Math.min(known.length, keys.length); at += 32)
        if ((known[at]! & 0x80) !== isNew) keys.set(known.subarray(at, at + 32), at);
    }
  });

  it('keeps the first version, inside a batch and across batches', () => {
    const tree = new HyperTree(nativeHash);
    const a = '11'.repeat(32);
    const b = '22'.repeat(32);
    tree.stage(joined([a, b, a]), 10);
    tree.commit();
    tree.stage(joined([b, a]), 13);
    tree.commit();
    expect(tree.prove(unhex(a)).version).toBe(10);
    expect(tree.prove(unhex(b)).version).toBe(11);
    expect(tree.size).toBe(2);
  });

  it('discards a batch that fails during staging', () => {
    const random = seededRandom(9);
    let blocksLeft = Infinity;
    const failing: typeof nativeHash = {
      digest: nativeHash.digest,
      digestTo: nativeHash.digestTo,
      blocks(blocks, out) {
        if (--blocksLeft < 0) throw new Error('out of memory');
        nativeHash.blocks(blocks, out);
      },
    };
    const tree = new HyperTree(failing);
    const other = new HyperTree(nativeHash);
    for (let first = 0; first < 2000; first += 200) {
      const keys = random.bytes(32 * 200);
      blocksLeft = random.below(8);
      expect(() => tree.stage(random.bytes(32 * 300), first)).toThrow('out of memory');
      blocksLeft = Infinity;
      expect(hex(tree.stage(keys, first))).toBe(hex(other.stage(keys, first)));
      tree.commit();
      other.commit();
    }
    const key = random.bytes(32);
    expect(tree.prove(key)).toEqual(other.prove(key));
  });

  it('does not grow without bound when batches are discarded', () => {
    const random = seededRandom(5);
    const tree = new HyperTree(nativeHash);
    const reference = new ReferenceHyper();
    for (let round = 0; round < 200; round++) {
      tree.stage(random.bytes(32 * 50), 0);
      tree.discard();
    }
    const key = hex(random.bytes(32));
    tree.stage(unhex(key), 0);
    tree.commit();
    reference.add(key, 0);
    expect(hex(tree.root)).toBe(reference.root());
  });
});

describe('hyper proofs under attack', () => {
  const random = seededRandom(7);
  const keys: string[] = [];
  for (let i = 0; i < 24; i++) keys.push(makeKey(random, keys));
  const tree = new HyperTree(nativeHash);
  tree.stage(joined(keys), 0);
  tree.commit();
  const root = tree.root;
  const queries = [...new Set([...keys, ...Array.from({ length: 26 }, () => makeKey(random, keys))])];

  function pathVariants(path: HyperPath): HyperPath[] {
    const variants: HyperPath[] = [
      [...path, null],
      [null, ...path],
      [...path, root],
      path.slice(1),
      path.slice(0, -1),
    ];
    for (const [i, hash] of path.entries()) {
      // Most siblings of a deep leaf are empty, so a sample of those suffices.
      if (hash === null && i % 32 !== 0) continue;
      const changed = (hash ?? new Uint8Array(32)).slice();
      changed[i % 32]! ^= 1 << (i & 7);
      variants.push(path.with(i, changed), path.toSpliced(i, 1), path.with(i, hash === null ? root : null));
      if (i > 0 && !sameHash(path[i - 1]!, hash)) variants.push(path.with(i, path[i - 1]!).with(i - 1, hash));
    }
    return path.length === 0 ? variants.slice(0, 3) : variants;
  }
  const sameHash = (a: Uint8Array | null, b: Uint8Array | null): boolean => (a && hex(a)) === (b && hex(b));

  it('rejects every altered proof', () => {
    let rejected = 0;
    for (const key of queries.filter((_, i) => i % 2 === 0)) {
      const keyQuery = unhex(key);
      const { version, path, leaf } = tree.prove(keyQuery);
      const accepts = (altered: HyperPath): boolean =>
        version === null
          ? checkAbsent(nativeHash, keyQuery, leaf, altered, root)
          : checkMember(nativeHash, keyQuery, version, altered, root);
      expect(accepts(path)).toBe(true);
      for (const altered of pathVariants(path)) {
        // The variants include paths with one more empty sibling below an empty subtree.
        expect(accepts(altered)).toBe(false);
        rejected++;
      }
      if (version !== null) {
        expect(checkMember(nativeHash, keyQuery, version + 1, path, root)).toBe(false);
        expect(checkAbsent(nativeHash, keyQuery, null, path, root)).toBe(false);
        expect(checkAbsent(nativeHash, keyQuery, { key: keyQuery, version }, path, root)).toBe(false);
      } else {
        expect(checkMember(nativeHash, keyQuery, 0, path, root)).toBe(false);
        if (leaf) {
          expect(checkAbsent(nativeHash, keyQuery, { ...leaf, version: leaf.version + 1 }, path, root)).toBe(
            false,
          );
          expect(checkMember(nativeHash, keyQuery, leaf.version, path, root)).toBe(false);
          expect(checkAbsent(nativeHash, keyQuery, null, path, root)).toBe(false);
        }
      }
    }
    expect(rejected).toBeGreaterThan(150);
  });

  it('rejects an absence proof with a leaf from another path', () => {
    for (const key of queries) {
      const { version, path } = tree.prove(unhex(key));
      if (version === null || path.length === 0) continue;
      for (const other of keys) {
        if (other === key) continue;
        const theirs = tree.prove(unhex(other));
        const leaf = { key: unhex(other), version: theirs.version ?? 0 };
        expect(checkAbsent(nativeHash, unhex(key), leaf, theirs.path, root)).toBe(false);
      }
    }
  });

  it('rejects more than 256 siblings', () => {
    const path = Array.from({ length: 257 }, () => null);
    expect(checkMember(nativeHash, new Uint8Array(32), 0, path, root)).toBe(false);
    expect(checkAbsent(nativeHash, new Uint8Array(32), { key: root, version: 0 }, path, root)).toBe(false);
  });
});
