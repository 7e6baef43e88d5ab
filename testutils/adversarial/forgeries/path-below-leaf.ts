// An attack on verifiers that let the path in a hyper tree continue below a leaf.
//
// Leaves, inner nodes and 64-byte events are all hashed from 64 bytes. An attacker can therefore
// craft an event that looks like an arbitrary subtree below its own leaf.
import { type MembershipProof } from '../../../src/core/protocol/proofs/proof.ts';
import { concat, encodeU64, equalBytes } from '../../../src/core/crypto/encoding.ts';
import { nativeHash } from '../../../src/core/crypto/hash-node.ts';
import { EMPTY_ROOT, keyBit, LEAF_TAG } from '../../../src/core/trees/hyper/verify.ts';

const ALL_ONES = new Uint8Array(32).fill(0xff);

/**
 * An event that can be read as the leaf of another key. Its digest begins with as many one bits as
 * that key.
 */
export function leafAsEvent(ones: number): Uint8Array {
  for (let version = 0; ; version++) {
    const event = concat(LEAF_TAG, encodeU64(version), ALL_ONES);
    const digest = nativeHash.digest(event);
    if (Array.from({ length: ones }, (_, i) => keyBit(digest, i)).every((bit) => bit === 1)) return event;
  }
}

/**
 * An event that encodes a node with one empty child. The attack forges an absence proof for a
 * quarter of such events, at any position.
 */
export function nodeAsEvent(random: Uint8Array): Uint8Array {
  return concat(random, EMPTY_ROOT);
}

/**
 * Turns a membership proof into an absence proof whose path continues into the event's bytes.
 * Undefined if the digest bits do not allow it.
 */
export function deniedBelowLeaf(event: Uint8Array, proof: MembershipProof): MembershipProof | undefined {
  const { eventDigest, version, hyper } = proof;
  const depth = hyper.path.length;
  if (version === null || keyBit(eventDigest, depth) === 0) return undefined;
  const path = [concat(LEAF_TAG, encodeU64(version)), ...hyper.path];
  const absent = { ...proof, exists: false, version: null, entry: null, history: null };
  const left = event.slice(0, 32);
  const right = event.slice(32);
  if (equalBytes(left.subarray(0, LEAF_TAG.length), LEAF_TAG)) {
    const leaf = { eventDigest: right, version: Number(new DataView(left.buffer).getBigUint64(24)) };
    return { ...absent, hyper: { path, leaf } };
  }
  if (keyBit(eventDigest, depth + 1) === 0) return undefined;
  return { ...absent, hyper: { path: [left, ...path], leaf: null } };
}
