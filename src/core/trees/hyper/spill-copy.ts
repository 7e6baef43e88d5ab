// Loads a copy of a tree that is too large for this process, without ever holding all of it.
//
// One walk over the stored records visits the leaves in key order, and writes them all to new
// files. Small subtrees become single buckets. A hash does not depend on the division into buckets,
// so the nodes above them keep their stored values.
import { QedError } from '../../base/errors.ts';
import { PACKED_WORDS, packedLeafAt, packHeader, packStored, type EvictedLeaves } from './buckets.ts';
import { checksumOf, isLess } from './leaf.ts';
import { SortedLeaves } from './sorted-leaves.ts';
import { HASH_WORDS, type StoredRecords, type Trie } from './trie.ts';
import { DEPTH_MAX } from './verify.ts';

/** Writes leaves after the previous ones, or at the start of a new file. */
export type AppendLeaves = (leaves: Int32Array) => Pick<EvictedLeaves, 'file' | 'first'>;

export interface SpillOptions {
  readonly records: StoredRecords;
  readonly root: number;
  /** The number of leaves that the copy claims to have. */
  readonly size: number;
  /** A subtree with at most so many leaves becomes one bucket. */
  readonly bucketMax: number;
  readonly append: AppendLeaves;
}

/** The leaves of a subtree, which may still join those of its sibling. */
interface Run extends EvictedLeaves {
  readonly sample: Int32Array;
}

/** A walk over so many leaves takes a few milliseconds. */
const YIELD_LEAVES = 4_096;

const corrupt = (why: string): QedError => new QedError('store-corrupt', `a tree is corrupt: ${why}`);

/**
 * Fills an empty trie, and yields the number of leaves so far. The copy may be forged: the walk
 * ends nevertheless, and check-trie.ts can verify its result.
 */
export function* spillCopy(trie: Trie, options: SpillOptions): Generator<number> {
  const { records, root, size, bucketMax, append } = options;
  const { buckets, stride } = trie;
  const sorted = new SortedLeaves(trie);
  const packed = new Int32Array(PACKED_WORDS);
  /** Holds each stored bucket in turn. */
  const scratch = buckets.allocate();
  let lastLeaf: Int32Array | undefined;
  let leaves = 0;
  let yieldedAt = 0;

  function spillBucket(bucket: number): Run {
    if (!packStored(stride, records.cell, bucket, packed)) throw corrupt('a bucket has an invalid size');
    buckets.write(scratch, packed, 0);
    sorted.open(scratch);
    const { list, count } = sorted;
    // Ascending keys also show that no record is visited twice.
    if (lastLeaf && !isLess(lastLeaf, 0, list, 0)) throw corrupt('leaves are out of order');
    lastLeaf = list.slice((count - 1) * stride, count * stride);
    leaves += count;
    let sum = 0;
    for (let i = 0; i < count; i++) sum = (sum + checksumOf(stride, list, i * stride)) | 0;
    const { file, first } = append(list.subarray(0, count * stride));
    return { file, first, count, sum, sample: lastLeaf };
  }

  function referenceTo(subtree: Run | number): number {
    if (typeof subtree === 'number') return subtree;
    const bucket = buckets.allocate();
    packHeader(packed, 0, 0, subtree);
    packed.set(subtree.sample, packedLeafAt(stride, 0, 0));
    buckets.write(bucket, packed, 0);
    return ~bucket;
  }

  function* visit(reference: number, top: number): Generator<number, Run | number> {
    if (reference < 0) return spillBucket(~reference);
    const { depth, children, block } = records.node(reference);
    if (depth < top || depth >= DEPTH_MAX) throw corrupt('a node has an invalid depth');
    if (leaves - yieldedAt >= YIELD_LEAVES) yield (yieldedAt = leaves);
    const left = yield* visit(children[0], depth + 1);
    const right = yield* visit(children[1], depth + 1);
    const run = typeof left !== 'number' && typeof right !== 'number' && joinRuns(left, right);
    if (run && run.count <= bucketMax) return run;
    const references = [referenceTo(left), referenceTo(right)];
    const node = trie.makeNode(depth, trie.bucketBelow(references[0]!));
    const values = records.cell(block);
    for (const [side, child] of references.entries()) {
      trie.setChild(node, side, child);
      trie.writeValue(trie.block(node), side, values, side * HASH_WORDS);
    }
    return node;
  }

  trie.root = referenceTo(yield* visit(root, 0));
  buckets.release(scratch);
  if (leaves !== size) throw corrupt('the number of leaves is wrong');
}

/** Undefined if a new file begins between the two. */
function joinRuns(left: Run, right: Run): Run | undefined {
  if (left.file !== right.file) return undefined;
  return { ...left, count: left.count + right.count, sum: (left.sum + right.sum) | 0 };
}
