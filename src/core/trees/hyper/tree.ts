// The hyper tree: a Merkle map from each event digest to the first version that logged it. Keys are
// only ever added. The label index is the same tree with `latestWins`: `stageLatest` replaces the
// version of a key and adds to its count, which is not hashed.
//
// `stage` returns the root after a batch while readers still see the tree before it. `commit` makes
// the batch visible at once, `discard` discards it. The same keys in the same order give the same
// root, however they are split into batches. Several batches can be staged as one: see window.ts.
import { DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { equalBytes } from '../../crypto/encoding.ts';
import { assert, QedError } from '../../base/errors.ts';
import { Stager, type KeyValues } from './stager.ts';
import { BUCKET_LEAVES, type LeafFiles } from './buckets.ts';
import { DEPTH_MAX, EMPTY_ROOT, type HyperLeaf, type HyperPath, keyBit } from './verify.ts';
import { COUNTED_WORDS, LEAF_WORDS, leavesOf, setCount, setVersion } from './leaf.ts';
import { checkTrie } from './check-trie.ts';
import { type Eviction, Evictor } from './evict.ts';
import { neededLeaves } from './prefetch-plan.ts';
import { type Subtree, rootSubtree, valueAt, type View } from './subtree.ts';
import { prune } from './multiproof-builder.ts';
import { type KeyQuery, type PrunedTree } from './multiproof.ts';
import { type ReadInPiece } from './slab.ts';
import { spillCopy, type AppendLeaves } from './spill-copy.ts';
import { type Latest, SortedLeaves } from './sorted-leaves.ts';
import { NONE, Trie, type TrieCounts } from './trie.ts';
import { bucketsOf } from './walk-buckets.ts';
import { type EarlierVersions } from './leaf-history.ts';
import { Window } from './window.ts';

export interface HyperProof {
  /** The version of the key, or null if it is not in the map. */
  readonly version: number | null;
  /**
   * Sibling hashes from the position of the key up to the root. Null stands for an empty sibling.
   */
  readonly path: HyperPath;
  /**
   * For an absent key: the leaf of another key that is in its position, or null if the position is
   * empty.
   */
  readonly leaf: HyperLeaf | null;
}

export interface HyperTreeOptions {
  /** Makes a tree for `stageLatest` instead of `stage`. */
  readonly latestWins?: boolean;
  /** Storage for evicted leaves. */
  readonly files?: LeafFiles;
  /** Memory limit in bytes. Eviction starts near the limit. */
  readonly memory?: number;
}

/** Metadata of a copy of the tree. */
export interface TreeHeader {
  /** The version that follows the last committed batch. */
  readonly version: number;
  readonly size: number;
  /** How many of the tree's keys are only in files. */
  readonly filed: number;
  readonly digest: Uint8Array;
  readonly root: number;
  readonly counts: TrieCounts;
}

export class HyperTree {
  readonly #hash: Hash;
  readonly #trie: Trie;
  readonly #stager: Stager;
  readonly #view: View;
  readonly #evictor: Evictor;
  /** The memory limit in bytes. It may change between batches: see memory-shares.ts. */
  memory: number;
  #size = 0;
  #digest = EMPTY_ROOT;
  #version = 0;
  #staged: { readonly digest: Uint8Array; readonly version: number } | undefined;

  constructor(hash: Hash, { files = noFiles, memory = Infinity, latestWins }: HyperTreeOptions = {}) {
    this.#hash = hash;
    this.#trie = new Trie(files, latestWins ? COUNTED_WORDS : LEAF_WORDS);
    this.#stager = new Stager(hash, this.#trie);
    this.#view = { hash, trie: this.#trie, leaves: new SortedLeaves(this.#trie) };
    this.#evictor = new Evictor(this.#trie);
    this.memory = memory;
  }

  /** The number of distinct keys. */
  get size(): number {
    return this.#size;
  }

  get root(): Uint8Array {
    return this.#digest.slice();
  }

  /**
   * Plans a window, by default of one batch, and returns the root after each batch, concatenated.
   * Key i (32 bytes each) is logged at `firstVersion + i`. May throw `WindowTooLarge`.
   */
  stage(keys: Uint8Array, firstVersion: number, window = new Window([firstVersion])): Uint8Array {
    assert(!this.#trie.latestWins, 'a latest-wins tree needs explicit versions');
    assert(keys.length % DIGEST_BYTES === 0, `keys of ${keys.length} bytes`);
    return this.#stage(leavesOf(keys, firstVersion), firstVersion + keys.length / DIGEST_BYTES, window);
  }

  /**
   * Plans to raise the versions of distinct keys (32 bytes each) and add to their counts. Returns
   * the roots, as `stage` does, and the previous values, zeros for a new key. Staging reads those
   * leaves anyway, so the caller needs no lookups. `nextVersion` follows the window.
   */
  stageLatest(
    keys: Uint8Array,
    { versions, counts }: KeyValues,
    nextVersion: number,
    window = new Window([this.#version]),
    earlier: EarlierVersions = [],
  ): { readonly root: Uint8Array; readonly previous: KeyValues } {
    assert(this.#trie.latestWins, 'a first-wins tree cannot replace leaves');
    assert(
      keys.length === versions.length * DIGEST_BYTES && counts.length === versions.length,
      'each key needs one version and one count',
    );
    const leaves = leavesOf(keys, 0, COUNTED_WORDS);
    for (let i = 0; i < versions.length; i++) {
      setVersion(leaves, i * COUNTED_WORDS, versions[i]!);
      setCount(leaves, i * COUNTED_WORDS, counts[i]!);
    }
    return { root: this.#stage(leaves, nextVersion, window, earlier), previous: this.#stager.previous() };
  }

  #stage(leaves: Int32Array, version: number, window: Window, earlier?: EarlierVersions): Uint8Array {
    assert(this.#staged === undefined, 'a batch is already staged in the hyper tree');
    const roots = this.#stager.stage(leaves, this.#digest, window, earlier);
    this.#staged = { digest: roots.slice(-DIGEST_BYTES), version };
    return roots;
  }

  /** The committed version and count of a key in a latest-wins tree. */
  latest(key: Uint8Array): Latest | undefined {
    const trie = this.#trie;
    assert(trie.latestWins, 'a first-wins tree has no counts');
    if (trie.root === NONE) return undefined;
    const leaf = leavesOf(key, 0, COUNTED_WORDS);
    return this.#view.leaves.latest(bucketsOf(trie, trie.root, leaf)[0]!, leaf);
  }

  /** The most memory that the tree has needed so far, in bytes. */
  get allocatedBytes(): number {
    return this.#trie.allocatedBytes;
  }

  get isStaged(): boolean {
    return this.#staged !== undefined;
  }

  commit(): void {
    const { digest, version } = this.#takeStaged();
    this.#digest = digest;
    this.#version = version;
    this.#size += this.#stager.added;
    this.#stager.commit();
    this.#limitBuckets();
  }

  /**
   * Adapts bucket capacity to memory pressure: buckets split early while memory is free, and are
   * coalesced and split late near the limit.
   */
  #limitBuckets(): void {
    const { bytes, bucketCount } = this.#trie;
    const average = this.#size / Math.max(1, bucketCount);
    const factor = Math.max(0.5, 2 + 20 * (bytes / this.memory - 0.88));
    this.#trie.bucketMax = Math.max(BUCKET_LEAVES, Math.ceil(factor * average));
  }

  discard(): void {
    this.#takeStaged();
  }

  #takeStaged(): { readonly digest: Uint8Array; readonly version: number } {
    const staged = this.#staged;
    assert(staged !== undefined, 'no batch is staged in the hyper tree');
    this.#staged = undefined;
    return staged;
  }

  /**
   * True if leaves should be evicted: memory is nearly exhausted and buckets would soon split. Over
   * the limit the threshold is lower, because eviction also coalesces buckets.
   */
  get isFull(): boolean {
    const { bytes, bucketCount } = this.#trie;
    const inMemory = this.#trie.buckets.inMemory;
    if (bytes > this.memory) return inMemory > 0.25 * bucketCount;
    return bytes > 0.85 * this.memory && inMemory > 1.25 * bucketCount;
  }

  /** True if further batches should wait for eviction. */
  get needsBackpressure(): boolean {
    const { bytes, bucketCount } = this.#trie;
    return bytes > this.memory && this.#trie.buckets.inMemory > 2 * bucketCount;
  }

  /** True if copy-on-write uses so much memory that batches should wait for the copy to finish. */
  get isCopyLarge(): boolean {
    return this.#trie.copyOnWriteBytes > 0.2 * this.memory;
  }

  /** The version that follows the last committed batch. */
  get version(): number {
    return this.#version;
  }

  /** How many keys are only in files. */
  get filed(): number {
    return this.#size - this.#trie.buckets.inMemory;
  }

  /** The evicted leaves that inserting these keys will read: see prefetch-plan.ts. */
  needed(keys: Uint8Array): Int32Array {
    return neededLeaves(this.#trie, keys);
  }

  /** Collects the next leaves to evict: see evict.ts. */
  collectEviction(limit: number): Eviction | undefined {
    return this.#evictor.collect(limit);
  }

  /** Records that the collected leaves are in `file` and counts them. No batch may be staged. */
  commitEviction(file: number, move: Eviction): number {
    assert(this.#staged === undefined, 'leaves are moved while a batch is staged in the hyper tree');
    return this.#evictor.commit(file, move);
  }

  /**
   * An incremental point-in-time copy. Inserts may continue while it is read. Each piece is valid
   * only until the next.
   */
  copy(): { readonly head: TreeHeader; readonly pieces: Generator<Int32Array> } {
    const trie = this.#trie;
    const head: TreeHeader = {
      version: this.#version,
      size: this.#size,
      filed: this.filed,
      digest: this.#digest,
      root: trie.root,
      counts: trie.counts,
    };
    return { head, pieces: trie.copy() };
  }

  /** Loads a copy into an empty tree. `read` fills each piece in order. */
  load(head: TreeHeader, read: (piece: Int32Array) => void): void {
    assert(this.#size === 0, 'a hyper tree can only be loaded while it is empty');
    this.#trie.load(head.counts, read);
    this.#trie.root = head.root;
    this.#trie.buckets.inMemory = head.size - head.filed;
    this.#adopt(head);
  }

  /** The memory that `load` needs for a copy. */
  bytesToLoad({ counts }: TreeHeader): number {
    return this.#trie.bytesFor(counts.nodes.count, counts.cells.count);
  }

  /**
   * Like `load`, but within the memory limit, by writing all leaves to new files: see
   * spill-copy.ts. Yields the number of leaves so far.
   */
  *loadSpilling(head: TreeHeader, read: ReadInPiece, append: AppendLeaves): Generator<number> {
    assert(this.#size === 0, 'a hyper tree can only be loaded while it is empty');
    const trie = this.#trie;
    // A bucket takes a record, and a node with its block. Buckets end up over half full on average,
    // so a third of the memory stays free for new leaves.
    const bucketMax = Math.ceil((3 * head.size * trie.bytesFor(1, 2)) / this.memory);
    const records = trie.storedRecords(head.counts, read);
    yield* spillCopy(trie, { records, root: head.root, size: head.size, bucketMax, append });
    this.#adopt(head);
  }

  #adopt(head: TreeHeader): void {
    this.#version = head.version;
    this.#size = head.size;
    this.#digest = head.digest;
    // The root digest serves as a random starting key.
    this.#evictor.resumeAt(head.digest);
    this.#limitBuckets();
  }

  /** Verifies a loaded copy against its root: see check-trie.ts. */
  check(): Generator<void> {
    return checkTrie(this.#hash, this.#trie, this.#digest, this.#size);
  }

  /** The version of the key; undefined when it is not in the map. */
  versionOf(key: Uint8Array): number | undefined {
    const leaf = this.near(key);
    return leaf && equalBytes(leaf.key, key) ? leaf.version : undefined;
  }

  /** The leaf that the bits of a key lead to; undefined if the tree is empty. */
  near(key: Uint8Array): HyperLeaf | undefined {
    let subtree = rootSubtree(this.#view);
    while (subtree !== undefined && subtree.depth < DEPTH_MAX)
      subtree = subtree.half(keyBit(key, subtree.depth));
    return subtree?.leaf();
  }

  prove(key: Uint8Array): HyperProof {
    const path: (Uint8Array | null)[] = [];
    let subtree = rootSubtree(this.#view);
    while (subtree !== undefined && subtree.depth < DEPTH_MAX) {
      if (path.length < subtree.depth) {
        const parted = this.#followEdge(key, subtree, path);
        if (parted) return { version: null, path: path.reverse(), leaf: null };
      }
      const side = keyBit(key, subtree.depth);
      path.push(subtree.value(side === 0 ? 1 : 0));
      subtree = subtree.half(side);
    }
    path.reverse();
    if (subtree === undefined) return { version: null, path, leaf: null };
    const { key: other, version } = subtree.leaf();
    return equalBytes(other, key)
      ? { version, path, leaf: null }
      : { version: null, path, leaf: { key: other.slice(), version } };
  }

  /**
   * Adds the compressed levels above a subtree to the path. Returns true if the key diverges within
   * them, which means that it is absent.
   */
  #followEdge(key: Uint8Array, subtree: Subtree, path: (Uint8Array | null)[]): boolean {
    const below = subtree.leaf().key;
    while (path.length < subtree.depth) {
      const isParting = keyBit(below, path.length) !== keyBit(key, path.length);
      path.push(isParting ? valueAt(this.#hash, subtree, path.length + 1) : null);
      if (isParting) return true;
    }
    return false;
  }

  /** Builds one proof for all queried keys: see multiproof.ts. */
  prune(keyQuery: KeyQuery): PrunedTree {
    const root = rootSubtree(this.#view);
    return root === undefined ? ['empty'] : prune(this.#hash, root, keyQuery);
  }
}

const noFiles: LeafFiles = {
  read: () => assert(false, 'the hyper tree has no files'),
  corrupt: (_file, why) => new QedError('store-corrupt', why),
};
