// The three hashes of RFC 9162, section 2.1.1: of a leaf, of a node, and of an empty tree. The
// first byte of the input differs for leaves and nodes, so that neither can pass for the other.
//
// A tree has millions of nodes, so the inputs are put together in two shared buffers. That is safe
// because everything here is synchronous, and no hash function keeps its input.
import { DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { assert } from '../../base/errors.ts';
import { ENTRY_BYTES } from './entry.ts';

const leafInput = new Uint8Array(1 + ENTRY_BYTES);
const nodeInput = new Uint8Array(1 + 2 * DIGEST_BYTES);
leafInput[0] = 0x00;
nodeInput[0] = 0x01;
/** Minimum number of inputs for the batch hasher. */
const RUNS_MIN = 4;

export function emptyRoot(hash: Hash): Uint8Array {
  return hash.digest(new Uint8Array(0));
}

export function leafHash(hash: Hash, entry: Uint8Array): Uint8Array {
  assert(entry.length === ENTRY_BYTES, `an entry of ${entry.length} bytes`);
  leafInput.set(entry, 1);
  return hash.digest(leafInput);
}

/** Writes the leaf hashes of concatenated entries to `out` at offset `at`. */
export function leafHashesTo(hash: Hash, entries: Uint8Array, out: Uint8Array, at: number): void {
  hashRuns(hash, leafInput, entries, out, at);
}

export function nodeHash(hash: Hash, left: Uint8Array, right: Uint8Array): Uint8Array {
  nodeInput.set(left, 1);
  nodeInput.set(right, 1 + DIGEST_BYTES);
  return hash.digest(nodeInput);
}

/** Replaces `node` by the hash over it and its sibling. */
export function hashWithSibling(hash: Hash, node: Uint8Array, sibling: Uint8Array, isLeft: boolean): void {
  nodeInput.set(sibling, isLeft ? 1 : 1 + DIGEST_BYTES);
  nodeInput.set(node, isLeft ? 1 + DIGEST_BYTES : 1);
  hash.digestTo(nodeInput, node, 0);
}

/**
 * Hashes `count` consecutive pairs at `pairsAt` into the same array at `at`. The output may
 * overwrite the first pairs.
 */
export function pairHashesTo(
  hash: Hash,
  hashes: Uint8Array,
  pairsAt: number,
  count: number,
  at: number,
): void {
  const pairs = hashes.subarray(pairsAt, pairsAt + count * 2 * DIGEST_BYTES);
  hashRuns(hash, nodeInput, pairs, hashes, at);
}

/** Hashes each chunk of `input.length - 1` bytes, prefixed with `input[0]`. */
function hashRuns(hash: Hash, input: Uint8Array, runs: Uint8Array, out: Uint8Array, at: number): void {
  const runBytes = input.length - 1;
  if (hash.runs && runs.length >= RUNS_MIN * runBytes) {
    hash.runs(input[0], runBytes, runs, out, at);
    return;
  }
  for (let from = 0, to = at; from < runs.length; from += runBytes, to += DIGEST_BYTES) {
    for (let i = 0; i < runBytes; i++) input[1 + i] = runs[from + i]!;
    hash.digestTo(input, out, to);
  }
}

/** The root of a perfect tree. The number of hashes must be a power of two. */
export function perfectRoot(hash: Hash, hashes: Uint8Array): Uint8Array {
  const nodes = hashes.slice();
  for (let count = hashes.length / DIGEST_BYTES / 2; count >= 1; count /= 2)
    pairHashesTo(hash, nodes, 0, count, 0);
  return nodes.slice(0, DIGEST_BYTES);
}
