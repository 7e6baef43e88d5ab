// What a verifier needs of the hyper tree: how leaves and nodes are hashed, and how a path proves
// that a key is present or absent. A path lists the sibling hashes from the position of the key up
// to the root. Null stands for an empty sibling.
//
// Soundness rests on four rules: a leaf commits to its whole key; the queried key determines each
// sibling's side; no path continues below a leaf; and the root comes from the caller, never from
// the proof.
import { concat, encodeU64, equalBytes } from '../../crypto/encoding.ts';
import { BLOCK_BYTES, DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { assert } from '../../base/errors.ts';

/** The maximum depth of the tree. Keys are event digests of 256 bits, so no path is longer. */
export const DEPTH_MAX = 256;

export const EMPTY_ROOT: Uint8Array = new Uint8Array(DIGEST_BYTES);

/** Domain separation between leaf and node inputs: see `isTagged`. */
export const LEAF_TAG: Uint8Array = (() => {
  const tag = new Uint8Array(24);
  tag.set(new TextEncoder().encode('qed hyper tree leaf v1'));
  return tag;
})();

export interface HyperLeaf {
  readonly key: Uint8Array;
  readonly version: number;
}

export type HyperPath = readonly (Uint8Array | null)[];

/** Bit `i` of a key. Bit 0 is the most significant bit of the first byte. */
export function keyBit(key: Uint8Array, i: number): 0 | 1 {
  return ((key[i >>> 3]! >>> (7 - (i & 7))) & 1) as 0 | 1;
}

export function hashLeaf(hash: Hash, leaf: HyperLeaf): Uint8Array {
  pair.set(leafBlock(leaf));
  hash.blocks(pair, hashed);
  return new Uint8Array(hashed);
}

/** The input of a leaf's hash. */
export function leafBlock({ key, version }: HyperLeaf): Uint8Array {
  assert(key.length === DIGEST_BYTES, 'a key must be 32 bytes');
  return concat(LEAF_TAG, encodeU64(version), key);
}

const pair = new Uint8Array(new ArrayBuffer(BLOCK_BYTES));
const hashed = new Uint8Array(new ArrayBuffer(DIGEST_BYTES));

/**
 * Hashes a node's children. The native batch hasher is several times faster than a general digest,
 * even for one block. Buffers are reused because a new small array must be moved off-heap before
 * native code can access it.
 */
export function hashPair(hash: Hash, left: Uint8Array, right: Uint8Array): Uint8Array {
  assert(left.length === DIGEST_BYTES && right.length === DIGEST_BYTES, 'a child hash must be 32 bytes');
  pair.set(left);
  pair.set(right, DIGEST_BYTES);
  hash.blocks(pair, hashed);
  return new Uint8Array(hashed);
}

/** True if `key` is in the map under `root` and was first logged at `version`. */
export function checkMember(
  hash: Hash,
  key: Uint8Array,
  version: number,
  path: HyperPath,
  root: Uint8Array,
): boolean {
  return leadsTo(hash, key, hashLeaf(hash, { key, version }), path, root);
}

/**
 * True if `key` is not in the map under `root`. Its position must be empty (`other` is null) or
 * hold the leaf of another key. That key must share all bits of the path, because otherwise its
 * leaf is somewhere else and proves nothing about this position.
 */
export function checkAbsent(
  hash: Hash,
  key: Uint8Array,
  other: HyperLeaf | null,
  path: HyperPath,
  root: Uint8Array,
): boolean {
  if (other === null) return leadsTo(hash, key, EMPTY_ROOT, path, root);
  if (equalBytes(other.key, key)) return false;
  for (let i = 0; i < path.length; i++) {
    if (i >= DEPTH_MAX || keyBit(other.key, i) !== keyBit(key, i)) return false;
  }
  return leadsTo(hash, key, hashLeaf(hash, other), path, root);
}

function leadsTo(hash: Hash, key: Uint8Array, start: Uint8Array, path: HyperPath, root: Uint8Array): boolean {
  if (path.length > DEPTH_MAX || path.some((sibling) => sibling !== null && isTagged(sibling))) return false;
  return equalBytes(climb(hash, key, start, path), root);
}

/**
 * True if a sibling could be the beginning of a leaf's hash input. Such siblings are rejected. The
 * inputs of leaf hashes (tag, version, key) and node hashes (two values) both have 64 bytes, so
 * otherwise a leaf could be passed off as a node. Its key, which may be the digest of 64 chosen
 * bytes, would then count as the next node below.
 */
export function isTagged(sibling: Uint8Array): boolean {
  return sibling[0] === LEAF_TAG[0] && equalBytes(sibling.subarray(0, LEAF_TAG.length), LEAF_TAG);
}

function climb(hash: Hash, key: Uint8Array, start: Uint8Array, path: HyperPath): Uint8Array {
  let value = start;
  for (let i = 0; i < path.length; i++) {
    const sibling = path[i] ?? EMPTY_ROOT;
    const isRight = keyBit(key, path.length - 1 - i) === 1;
    value = isRight ? hashPair(hash, sibling, value) : hashPair(hash, value, sibling);
  }
  return value;
}
