// In-memory layout of the hyper tree: a path-compressed binary trie, so two keys that share 255
// bits do not cost 255 nodes. Leaves are grouped in buckets (buckets.ts), which are rehashed on
// insert. That is as fast as reading stored nodes and halves memory use.
//
// A reference is one 32-bit integer: a node is its number (>= 0), a bucket is ~number (< 0).
//
//   node     both children, the depth of its branching bit, a bucket below it, its block
//   block    the values of both children, which are the input of the hash
//
// The value of a node is stored in the block of its parent, ready to be hashed there: the
// single-child levels between the two are already included. So when a node changes, the value of
// its unchanged child is at hand, and that child need not be visited.
//
// Readers must not see a batch before it is committed. So its changes are kept apart until then
// (stager.ts), and the trie is only read meanwhile.
import { assert } from '../../base/errors.ts';
import { BUCKET_LEAVES, Buckets, type LeafFiles, recordWords } from './buckets.ts';
import { bitOf, LEAF_WORDS } from './leaf.ts';
import { copyHash, pieceCount, Slab, storedRecords, type ReadInPiece, type SlabHeader } from './slab.ts';

export const NONE = 0x7fffffff;
export const HASH_WORDS = 8;
export const BLOCK_WORDS = 16;

const DEPTH_AT = 2;
const BELOW_AT = 3;
const BLOCK_AT = 4;
const NODE_WORDS = 5;
/** First temporary number for staged nodes and buckets. */
export const FRESH = 0x40000000;

export interface TrieCounts {
  readonly nodes: SlabHeader;
  readonly cells: SlabHeader;
}

/** The records of a copy that is not loaded. */
export interface StoredRecords {
  readonly node: (node: number) => {
    readonly depth: number;
    readonly children: readonly [number, number];
    readonly block: number;
  };
  /** A block or a record of a bucket, which is valid only until the next. */
  readonly cell: (cell: number) => Int32Array;
}

export class Trie {
  root = NONE;
  /** Maximum leaves per bucket, including evicted ones. */
  bucketMax = BUCKET_LEAVES;
  readonly #nodes = new Slab(NODE_WORDS);
  /** Hash blocks and bucket records have about the same size and share one slab. */
  readonly #cells: Slab;
  /** The slab of nodes, then the slab of cells. */
  readonly slabs: readonly Slab[];
  readonly buckets: Buckets;
  /** Words per leaf: see leaf.ts. */
  readonly stride: number;
  /** True if a new leaf replaces an older one with the same key. Such leaves have counts. */
  readonly latestWins: boolean;

  constructor(files: LeafFiles, stride = LEAF_WORDS) {
    this.stride = stride;
    this.latestWins = stride !== LEAF_WORDS;
    this.#cells = new Slab(recordWords(stride));
    this.slabs = [this.#nodes, this.#cells];
    this.buckets = new Buckets(this.#cells, files);
  }

  /** Memory that the trie needs, in bytes. */
  get bytes(): number {
    return 4 * this.slabs.reduce((sum, { used, words }) => sum + used * words, 0);
  }

  /** Like `bytes`, with free records. They are reused, but never returned to the system. */
  get allocatedBytes(): number {
    return 4 * this.slabs.reduce((sum, { head, words }) => sum + head.count * words, 0);
  }

  /** How many buckets there are. */
  get bucketCount(): number {
    return this.root === NONE ? 0 : this.#nodes.used + 1;
  }

  /** Bytes used by copy-on-write. */
  get copyOnWriteBytes(): number {
    return this.slabs.reduce((sum, { copyOnWriteBytes }) => sum + copyOnWriteBytes, 0);
  }

  /** An incremental point-in-time copy of all records. */
  copy(): Generator<Int32Array> {
    for (const records of this.slabs) records.beginCopy();
    return piecesOf(this.slabs);
  }

  /** Loads a copy. `read` fills each piece in order. */
  load({ nodes, cells }: TrieCounts, read: (piece: Int32Array) => void): void {
    this.#nodes.load(nodes, read);
    this.#cells.load(cells, read);
  }

  /** Reads the records of a copy one by one, instead of loading it. */
  storedRecords({ nodes }: TrieCounts, read: ReadInPiece): StoredRecords {
    const readNode = storedRecords(NODE_WORDS, 0, read);
    return {
      node(node) {
        const words = readNode(node);
        return { depth: words[DEPTH_AT]!, children: [words[0]!, words[1]!], block: words[BLOCK_AT]! };
      },
      cell: storedRecords(this.#cells.words, pieceCount(nodes), read),
    };
  }

  /** The memory that so many records take. */
  bytesFor(nodes: number, cells: number): number {
    return 4 * (nodes * NODE_WORDS + cells * this.#cells.words);
  }

  get counts(): TrieCounts {
    return { nodes: this.#nodes.head, cells: this.#cells.head };
  }

  makeNode(depth: number, bucketBelow: number): number {
    const node = this.#nodes.allocate();
    const block = this.#cells.allocate();
    assert(block < FRESH, `a hyper tree with ${block} records`);
    const words = this.#nodes.chunk(node);
    const at = this.#nodes.at(node);
    words[at + DEPTH_AT] = depth;
    words[at + BELOW_AT] = bucketBelow;
    words[at + BLOCK_AT] = block;
    return node;
  }

  depth(node: number): number {
    return this.#nodes.chunk(node)[this.#nodes.at(node) + DEPTH_AT]!;
  }

  child(node: number, side: number): number {
    return this.#nodes.chunk(node)[this.#nodes.at(node) + side]!;
  }

  /** Saves a node for a copy in progress. Call this before changing a node that readers may see. */
  beforeWrite(node: number, block: number): void {
    this.#nodes.beforeWrite(node);
    this.#cells.beforeWrite(block);
  }

  setChild(node: number, side: number, reference: number): void {
    this.#nodes.chunk(node)[this.#nodes.at(node) + side] = reference;
  }

  /**
   * The child on the path to a leaf. `prefix` caches the first 32 key bits, which usually suffice.
   */
  childToward(node: number, prefix: number, leaves: Int32Array, at: number): number {
    const words = this.#nodes.chunk(node);
    const nodeAt = this.#nodes.at(node);
    const depth = words[nodeAt + DEPTH_AT]!;
    return words[nodeAt + (depth < 32 ? (prefix >>> (31 - depth)) & 1 : bitOf(leaves, at, depth))]!;
  }

  /** A bucket below a reference. All keys there share the bits above it. */
  bucketBelow(reference: number): number {
    return reference < 0 ? ~reference : this.#nodes.chunk(reference)[this.#nodes.at(reference) + BELOW_AT]!;
  }

  /**
   * Merges a node's two child buckets and frees the node. Returns the merged bucket, or undefined
   * if they cannot be merged.
   */
  coalesce(node: number): number | undefined {
    const left = ~this.child(node, 0);
    const right = ~this.child(node, 1);
    if (left < 0 || right < 0) return undefined;
    // Keep the bucket that ancestors may reference.
    const kept = this.bucketBelow(node);
    if (!this.buckets.coalesce(kept, left, right, this.bucketMax)) return undefined;
    this.#cells.release(this.block(node));
    this.#nodes.release(node);
    return kept;
  }

  /** The number of the block of a node. */
  block(node: number): number {
    return this.#nodes.chunk(node)[this.#nodes.at(node) + BLOCK_AT]!;
  }

  readValue(block: number, side: number, to: Int32Array, toAt: number): void {
    copyHash(this.#cells.chunk(block), this.#cells.at(block) + side * HASH_WORDS, to, toAt);
  }

  writeValue(block: number, side: number, from: Int32Array, fromAt: number): void {
    copyHash(from, fromAt, this.#cells.chunk(block), this.#cells.at(block) + side * HASH_WORDS);
  }
}

function* piecesOf(all: readonly Slab[]): Generator<Int32Array> {
  for (const records of all) yield* records.pieces();
}
