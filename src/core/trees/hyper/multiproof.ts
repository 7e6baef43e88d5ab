// A multiproof is the hyper tree pruned to the queried keys. It covers one key or a set of keys,
// and cannot omit any match.
//
// Items are in preorder. The verifier walks the tree together with its own query, so the proof
// cannot alter the query. Where a queried key could be, it requires a leaf, an empty subtree or a
// node. Elsewhere it accepts only a single hash.
import { equalBytes } from '../../crypto/encoding.ts';
import { BLOCK_BYTES, DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { assert } from '../../base/errors.ts';
import { DEPTH_MAX, EMPTY_ROOT, type HyperLeaf, isTagged, keyBit, leafBlock } from './verify.ts';
import { bisect } from '../../base/bisect.ts';

/**
 * An item of a pruned tree. A `node` is followed by its left and then its right subtree. A hash
 * stands for a whole subtree.
 */
export type PrunedItem = 'node' | 'empty' | HyperLeaf | Uint8Array;

export type PrunedTree = readonly PrunedItem[];

/** The leaves in the tree, in key order. */
export function leavesOf(tree: PrunedTree): readonly HyperLeaf[] {
  return tree.filter((item): item is HyperLeaf => typeof item === 'object' && !(item instanceof Uint8Array));
}

/** A query restricted to one subtree. */
export interface KeyQuery {
  /** The query for the left (0) or right (1) child, or undefined if no queried key is there. */
  readonly half: (bit: 0 | 1) => KeyQuery | undefined;
}

/** A leaf or empty subtree at which a query terminates. */
export interface TerminalNode {
  /** The key of the leaf. For an empty subtree: the bits that lead there, followed by zeros. */
  readonly key: Uint8Array;
  readonly depth: number;
  /** The version of the leaf, or null in an empty subtree. */
  readonly version: number | null;
}

/** Queries one or more keys. Order and duplicates are ignored. */
export function keysQuery(keys: readonly Uint8Array[]): KeyQuery {
  assert(keys.length > 0, 'a query needs at least one key');
  return amongSorted([...keys].sort(compareKeys), 0, keys.length, 0);
}

function amongSorted(keys: readonly Uint8Array[], from: number, to: number, depth: number): KeyQuery {
  return {
    half(bit) {
      const middle = bisect(from, to, (at) => keyBit(keys[at]!, depth) === 1);
      const [first, last] = bit === 0 ? [from, middle] : [middle, to];
      return first < last ? amongSorted(keys, first, last, depth + 1) : undefined;
    },
  };
}

export function compareKeys(a: Uint8Array, b: Uint8Array): number {
  for (let i = 0; i < DIGEST_BYTES; i++) if (a[i] !== b[i]) return a[i]! - b[i]!;
  return 0;
}

/**
 * Returns the terminal nodes of the query in key order, or undefined if the proof does not match
 * the root, is incomplete or is not canonical. Runs in linear time, with depth bounded by the key
 * length.
 */
export function checkPruned(
  hash: Hash,
  keyQuery: KeyQuery,
  tree: PrunedTree,
  root: Uint8Array,
): readonly TerminalNode[] | undefined {
  const terminals: TerminalNode[] = [];
  /** The bits that lead to the current position, followed by zeros. */
  const prefix = new Uint8Array(DIGEST_BYTES);
  const hashes = new Hashes(tree.length);
  let next = 0;

  /**
   * Reads the subtree that starts at the next item and stores its value at offset `into`. Returns
   * false if the subtree is rejected.
   */
  const read = (query: KeyQuery | undefined, depth: number, into: number): boolean => {
    const item = tree[next++];
    if (item === undefined) return false;
    if (item === 'empty') {
      if (query) terminals.push({ key: prefix.slice(), depth, version: null });
      return true;
    }
    if (item instanceof Uint8Array) {
      if (query || equalBytes(item, EMPTY_ROOT) || isTagged(item)) return false;
      hashes.values.set(item, into);
      return true;
    }
    if (!query) return false;
    if (item === 'node') return depth < DEPTH_MAX && readNode(query, depth, into);
    if (!sameBits(item.key, prefix, depth)) return false;
    terminals.push({ ...item, depth });
    hashes.values.set(leafBlock(item), hashes.due(depth, into));
    return true;
  };

  const readNode = (query: KeyQuery, depth: number, into: number): boolean => {
    const block = hashes.due(depth, into);
    const below = next;
    if (!read(query.half(0), depth + 1, block)) return false;
    const mask = 0x80 >> (depth & 7);
    prefix[depth >>> 3]! |= mask;
    if (!read(query.half(1), depth + 1, block + DIGEST_BYTES)) return false;
    prefix[depth >>> 3]! &= ~mask;
    return next !== below + 2 || !isRedundantNode(tree[below]!, tree[below + 1]!);
  };

  const isWhole = read(keyQuery, 0, 0) && next === tree.length;
  return isWhole && equalBytes(hashes.finish(hash), root) ? terminals : undefined;
}

/**
 * Hashes the blocks of a tree level by level, because hashing many at once is several times faster.
 */
class Hashes {
  /**
   * All blocks. Block 0 starts with the root's value. All other blocks are hash inputs. Empty
   * subtrees stay zero.
   */
  readonly values: Uint8Array;
  /** For each depth: offsets of blocks, each followed by the offset where its hash goes. */
  readonly #due: number[][] = [];
  #used = BLOCK_BYTES;

  constructor(blocks: number) {
    this.values = new Uint8Array((blocks + 1) * BLOCK_BYTES);
  }

  /** Reserves a block whose hash will be stored at offset `into`. */
  due(depth: number, into: number): number {
    const block = this.#used;
    this.#used += BLOCK_BYTES;
    (this.#due[depth] ??= []).push(block, into);
    return block;
  }

  /** Hashes everything, deepest level first, and returns the value of the root. */
  finish(hash: Hash): Uint8Array {
    // Use one buffer for all levels: passing a new array to native code costs more than a hash.
    const scratch = new Uint8Array(1.5 * this.#used);
    for (const due of this.#due.reverse()) {
      const inputs = scratch.subarray(0, (due.length / 2) * BLOCK_BYTES);
      const outputs = scratch.subarray(inputs.length, 1.5 * inputs.length);
      for (let i = 0; i < due.length; i += 2)
        inputs.set(this.values.subarray(due[i], due[i]! + BLOCK_BYTES), i * DIGEST_BYTES);
      hash.blocks(inputs, outputs);
      for (let i = 0; i < due.length; i += 2)
        this.values.set(outputs.subarray(i * 16, i * 16 + DIGEST_BYTES), due[i + 1]);
    }
    return this.values.subarray(0, DIGEST_BYTES);
  }
}

/**
 * True for a node with less than two keys below it. Such a node is invalid, because a leaf stands
 * at the smallest depth at which it is alone.
 */
function isRedundantNode(left: PrunedItem, right: PrunedItem): boolean {
  const other = left === 'empty' ? right : right === 'empty' ? left : undefined;
  return other !== undefined && !(other instanceof Uint8Array);
}

function sameBits(a: Uint8Array, b: Uint8Array, bits: number): boolean {
  const bytes = bits >>> 3;
  for (let i = 0; i < bytes; i++) if (a[i] !== b[i]) return false;
  return (bits & 7) === 0 || (a[bytes]! ^ b[bytes]!) >>> (8 - (bits & 7)) === 0;
}
