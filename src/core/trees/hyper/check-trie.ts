// Checks a trie that was loaded from an untrusted image. An image is a memory dump, so a correct
// root in its header says nothing about the leaves and hashes below. A node that appended to a
// false trie would sign false roots and links.
//
// Each subtree is hashed from its stored values and compared with the value in its parent, so the
// comparisons are independent and can be batched. Together they cover every leaf.
import { QedError } from '../../base/errors.ts';
import { type Hash } from '../../crypto/hash.ts';
import { BUCKET_LEAVES } from './buckets.ts';
import { acrossBucket, DirtyNodes } from './dirty-nodes.ts';
import { bitOf, findKey, firstDifferingBit } from './leaf.ts';
import { Int32List, type Slab } from './slab.ts';
import { SortedLeaves } from './sorted-leaves.ts';
import { HASH_WORDS, NONE, type Trie } from './trie.ts';
import { DEPTH_MAX } from './verify.ts';

const corrupt = (why: string): QedError => new QedError('store-corrupt', `a tree is corrupt: ${why}`);

/**
 * Tracks which records of a slab are in use, and throws for one that is claimed twice. A record
 * that is reachable twice, or also free, would be overwritten by a later insert.
 */
class Claims {
  readonly #isClaimed: Uint8Array;
  #count = 0;

  constructor(slab: Slab) {
    const { count, free, freeCount } = slab.head;
    this.#isClaimed = new Uint8Array(count);
    for (let record = free; record >= 0; record = slab.chunk(record)[slab.at(record)]!) this.claim(record);
    if (this.#count !== freeCount) throw corrupt('a free list has the wrong length');
  }

  readonly claim = (record: number): void => {
    if (this.#isClaimed[record] !== 0) throw corrupt(`record ${record} is shared or does not exist`);
    this.#isClaimed[record] = 1;
    this.#count += 1;
  };
}

/**
 * Checks the trie against its root digest and size, or throws `store-corrupt`. Yields periodically;
 * the trie must not change meanwhile.
 */
export function* checkTrie(hash: Hash, trie: Trie, digest: Uint8Array, size: number): Generator<void> {
  const { buckets, stride } = trie;
  const nodes = new Claims(trie.slabs[0]!);
  const cells = new Claims(trie.slabs[1]!);
  const sorted = new SortedLeaves(trie);
  const hashing = new DirtyNodes(hash, trie);
  const root = new Int32Array(new Uint8Array(digest).buffer);
  const stored = new Int32Array(HASH_WORDS);
  /** For each subtree that is being hashed: the block of its parent, and its side. */
  const parents = new Int32List();
  let leaves = 0;
  let inMemory = 0;

  function compareHashes(): void {
    hashing.takeRoots((slot, values, at) => {
      const block = parents.items[acrossBucket(slot)]!;
      if (block === NONE) stored.set(root);
      else trie.readValue(block, parents.items[acrossBucket(slot) + 1]!, stored, 0);
      for (let i = 0; i < HASH_WORDS; i++) if (stored[i] !== values[at + i]) throw corrupt('a hash is wrong');
    });
    parents.length = 0;
  }

  function checkBucket(bucket: number, top: number, slot: number): void {
    cells.claim(bucket);
    const count = buckets.count(bucket);
    if (count < 0 || count > BUCKET_LEAVES || buckets.evictedCount(bucket) < 0)
      throw corrupt('a bucket has an invalid size');
    buckets.forEachLaterRecord(bucket, cells.claim);
    sorted.open(bucket);
    const { list, bits } = sorted;
    for (let i = 1; i < sorted.count; i++)
      if (bits[i]! < top || bits[i] === DEPTH_MAX || bitOf(list, i * stride, bits[i]!) === 0)
        throw corrupt('leaves are out of order');
    if (findKey(stride, list, sorted.count, buckets.sample(bucket), buckets.sampleAt(bucket)) < 0)
      throw corrupt('a bucket lacks its sample');
    hashing.addLeaves(sorted, 0, sorted.count, top, slot);
    leaves += sorted.count;
    inMemory += count;
  }

  /** Checks that a node branches at the right bit. Its children must have been checked. */
  function checkBranch(node: number): void {
    const left = trie.bucketBelow(trie.child(node, 0));
    const right = trie.bucketBelow(trie.child(node, 1));
    const words = buckets.sample(left);
    const at = buckets.sampleAt(left);
    const depth = trie.depth(node);
    if (
      firstDifferingBit(words, at, buckets.sample(right), buckets.sampleAt(right)) !== depth ||
      bitOf(words, at, depth) !== 0
    )
      throw corrupt('a node branches at the wrong bit');
  }

  /** The buckets in key order get ascending numbers, so those below a node form a range. */
  const order = new Int32Array(trie.slabs[1]!.head.count);
  let visited = 0;

  function slotIn(block: number, side: number): number {
    parents.push(block);
    parents.push(side);
    return acrossBucket(parents.length - 2);
  }

  function* visit(reference: number, top: number, parent: number, side: number): Generator<void> {
    if (reference < 0) {
      checkBucket(~reference, top, slotIn(parent, side));
      order[~reference] = ++visited;
      return;
    }
    nodes.claim(reference);
    const depth = trie.depth(reference);
    const block = trie.block(reference);
    const before = visited;
    if (depth < top || depth >= DEPTH_MAX) throw corrupt('a node has an invalid depth');
    cells.claim(block);
    yield* visit(trie.child(reference, 0), depth + 1, block, 0);
    yield* visit(trie.child(reference, 1), depth + 1, block, 1);
    if (!(order[trie.bucketBelow(reference)]! > before)) throw corrupt('a node names a bucket outside it');
    checkBranch(reference);
    hashing.addNode(reference, top, slotIn(parent, side));
    if (!hashing.isMany) return;
    compareHashes();
    yield;
  }

  if (trie.root !== NONE) yield* visit(trie.root, 0, NONE, 0);
  compareHashes();
  if (leaves !== size || inMemory !== buckets.inMemory || leaves === 0)
    throw corrupt('the number of leaves is wrong');
}
