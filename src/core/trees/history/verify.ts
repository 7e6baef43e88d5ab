// Verifies RFC 9162 proofs (sections 2.1.3.2 and 2.1.4.2). Pure and browser-compatible. Invalid
// input of any kind yields false, never an exception.
//
// Take the size and the root of a tree from ONE trusted place, such as a checkpoint. A proof does
// not bind a size by itself: for a given root, one can find many sizes for which some proof fits.
import { equalBytes, isSize } from '../../crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { hashWithSibling, nodeHash, pairHashesTo } from './merkle.ts';
import { consistencySpans, inclusionSpans, splitPoint, subtreesOf } from './position.ts';

/** True if `leaf` is the hash of entry `version` in the tree with this size and root. */
export function checkInclusion(
  hash: Hash,
  leaf: Uint8Array,
  version: number,
  size: number,
  proof: readonly Uint8Array[],
  root: Uint8Array,
): boolean {
  if (!isSize(version) || !isSize(size) || version >= size) return false;
  const spans = inclusionSpans(version, size);
  if (proof.length !== spans.length || !areHashes([leaf, root, ...proof])) return false;
  const node = new Uint8Array(leaf);
  for (let i = 0; i < spans.length; i++) hashWithSibling(hash, node, proof[i]!, spans[i]!.from <= version);
  return equalBytes(node, root);
}

export interface IndexedLeaf {
  readonly version: number;
  /** Hash of the entry. */
  readonly leaf: Uint8Array;
}

/**
 * Verifies the inclusion of several leaves, in ascending version order. The proof lists the hashes
 * of the maximal subtrees containing none of them, left to right.
 */
export function checkInclusions(
  hash: Hash,
  leaves: readonly IndexedLeaf[],
  size: number,
  proof: readonly Uint8Array[],
  root: Uint8Array,
): boolean {
  const ascends = leaves.every(
    ({ version }, i) => isSize(version) && version > (leaves[i - 1]?.version ?? -1),
  );
  if (!isSize(size) || size === 0 || !ascends || (leaves.at(-1)?.version ?? 0) >= size) return false;
  if (!areHashes([root, ...leaves.map(({ leaf }) => leaf)]) || !areHashes(proof)) return false;
  let nextLeaf = 0;
  let nextHash = 0;
  const levels: Level[] = [];
  const visit = (from: number, to: number, depth: number): void => {
    const level = (levels[depth] ??= []);
    if ((leaves[nextLeaf]?.version ?? Infinity) >= to) level.push(proof[nextHash++]);
    else if (to - from === 1) level.push(leaves[nextLeaf++]!.leaf);
    else {
      level.push(undefined);
      const middle = from + splitPoint(to - from);
      visit(from, middle, depth + 1);
      visit(middle, to, depth + 1);
    }
  };
  visit(0, size, 0);
  return nextHash === proof.length && equalBytes(rootOfLevels(hash, levels), root);
}

/**
 * The nodes at one depth, left to right. Undefined stands for a node that is computed from the next
 * pair in the level below.
 */
type Level = (Uint8Array | undefined)[];

/**
 * Computes the root. Hashes each level as one batch, which is several times as fast as node by
 * node.
 */
function rootOfLevels(hash: Hash, levels: readonly Level[]): Uint8Array {
  const parentsAt = Math.max(...levels.map(({ length }) => length)) * DIGEST_BYTES;
  const nodes = new Uint8Array(2 * parentsAt);
  for (const level of levels.toReversed()) {
    for (let i = 0, parent = parentsAt; i < level.length; i++) {
      const node = level[i];
      if (node) nodes.set(node, i * DIGEST_BYTES);
      else nodes.copyWithin(i * DIGEST_BYTES, parent, (parent += DIGEST_BYTES));
    }
    pairHashesTo(hash, nodes, 0, level.length >> 1, parentsAt);
  }
  return nodes.subarray(0, DIGEST_BYTES);
}

/**
 * True if the first `startSize` entries of the tree of `endSize` entries are the tree with
 * `startRoot`.
 */
export function checkConsistency(
  hash: Hash,
  startSize: number,
  startRoot: Uint8Array,
  endSize: number,
  endRoot: Uint8Array,
  proof: readonly Uint8Array[],
): boolean {
  if (!areHashes([startRoot, endRoot])) return false;
  const roots = climb(hash, startSize, startRoot, endSize, proof);
  return roots !== undefined && equalBytes(roots.start, startRoot) && equalBytes(roots.end, endRoot);
}

/**
 * The root that the first `startSize` entries have in the tree of `endSize` entries, by this proof.
 * The proof fits no other root. So if the log signed another root for `startSize`, this tree did
 * not extend that one.
 *
 * Undefined if the proof does not lead to `endRoot`. Also undefined if the old tree is perfect,
 * because the proof then does not contain its root.
 */
export function startRootOf(
  hash: Hash,
  startSize: number,
  endSize: number,
  endRoot: Uint8Array,
  proof: readonly Uint8Array[],
): Uint8Array | undefined {
  const roots = climb(hash, startSize, undefined, endSize, proof);
  return roots && equalBytes(roots.end, endRoot) ? roots.start : undefined;
}

/**
 * Makes a consistency proof out of the inclusion proof of the last entry. That works if the old
 * tree is the perfect left half of the new one, because its root is then the last hash of the
 * inclusion proof. Returns the root of the first `startSize` entries and the proof, or undefined
 * for all other sizes.
 */
export function growthFromHalf(
  hash: Hash,
  startSize: number,
  endSize: number,
  leaf: Uint8Array,
  inclusion: readonly Uint8Array[],
): { readonly startRoot: Uint8Array; readonly hashes: readonly Uint8Array[] } | undefined {
  const startRoot = inclusion.at(-1);
  if (startRoot === undefined || splitPoint(endSize) !== startSize) return undefined;
  const rest = inclusion.slice(0, -1).reduce((right, left) => nodeHash(hash, left, right), leaf);
  return { startRoot, hashes: [rest] };
}

/**
 * Makes a consistency proof for a perfect old tree out of the proof for one more entry, which
 * contains the old root. Returns that root and the proof, or undefined if they do not lead to
 * `endRoot`.
 */
export function growthFromNext(
  hash: Hash,
  startSize: number,
  endSize: number,
  endRoot: Uint8Array,
  next: readonly Uint8Array[],
): { readonly startRoot: Uint8Array; readonly hashes: readonly Uint8Array[] } | undefined {
  const at = consistencySpans(startSize + 1, endSize).findIndex(({ to }) => to === startSize);
  const startRoot = next[at];
  if (startRoot === undefined) return undefined;
  // The hashes before the old root are the left edge of its sibling, from the bottom up.
  const sibling = next.slice(0, at).reduce((left, right) => nodeHash(hash, left, right));
  const hashes = [sibling, ...next.slice(at + 1)];
  const isValid = checkConsistency(hash, startSize, startRoot, endSize, endRoot, hashes);
  return isValid ? { startRoot, hashes } : undefined;
}

/**
 * Computes the roots of the old and the new tree at once, starting at the last whole subtree of the
 * old one. Hashes to the left of it belong to both trees. Hashes to the right belong only to the
 * new one.
 */
function climb(
  hash: Hash,
  startSize: number,
  startRoot: Uint8Array | undefined,
  endSize: number,
  proof: readonly Uint8Array[],
): { readonly start: Uint8Array; readonly end: Uint8Array } | undefined {
  if (!isSize(startSize) || !isSize(endSize) || startSize === 0 || startSize > endSize) return undefined;
  const spans = consistencySpans(startSize, endSize);
  if (proof.length !== spans.length || !areHashes(proof)) return undefined;
  const seeded = spans[0]?.to === startSize;
  let start = seeded ? proof[0] : startRoot;
  if (start === undefined) return undefined;
  let end = start;
  for (let i = seeded ? 1 : 0; i < spans.length; i++) {
    const sibling = proof[i]!;
    if (spans[i]!.from >= startSize) {
      end = nodeHash(hash, end, sibling);
    } else {
      start = nodeHash(hash, sibling, start);
      end = nodeHash(hash, sibling, end);
    }
  }
  return { start, end };
}

/**
 * The roots before and after appending `leaves`. `peaks` are the roots of the old tree's perfect
 * subtrees, left to right. Undefined if their count does not match `size`. An empty tree has no
 * start root.
 */
export function grownRoots(
  hash: Hash,
  size: number,
  peaks: readonly Uint8Array[],
  leaves: readonly Uint8Array[],
): { readonly start: Uint8Array | undefined; readonly end: Uint8Array | undefined } | undefined {
  if (!isSize(size) || !isSize(size + leaves.length) || !areHashes([...peaks, ...leaves])) return undefined;
  const subtrees = subtreesOf({ from: 0, to: size });
  if (subtrees.length !== peaks.length) return undefined;
  const edge = subtrees.map(({ height }, at) => ({ height, value: peaks[at]! }));
  const fold = () =>
    edge.reduceRight<Uint8Array | undefined>(
      (right, { value }) => (right ? nodeHash(hash, value, right) : value),
      undefined,
    );
  const start = fold();
  for (const leaf of leaves) {
    let grown = { height: 0, value: leaf };
    for (let last = edge.at(-1); last?.height === grown.height; last = edge.at(-1)) {
      edge.pop();
      grown = { height: grown.height + 1, value: nodeHash(hash, last.value, grown.value) };
    }
    edge.push(grown);
  }
  return { start, end: fold() };
}

function areHashes(list: readonly (Uint8Array | undefined)[]): boolean {
  return list.every((bytes) => bytes?.length === DIGEST_BYTES);
}

/**
 * The root of the entries before a range, from its verified proof, which starts with one subtree
 * per set bit of `from`. `from` must be positive.
 */
export function rootBefore(hash: Hash, from: number, proof: readonly Uint8Array[]): Uint8Array {
  const count = subtreesOf({ from: 0, to: from }).length;
  return proof.slice(0, count).reduceRight((right, left) => nodeHash(hash, left, right));
}
