// Inserts one batch of keys into the trie. They are sorted and staged, and `commit` writes what
// they change.
import { assert } from '../../base/errors.ts';
import { type Hash } from '../../crypto/hash.ts';
import { writeChanges } from './dirty-nodes.ts';
import { copyWhole, countOf, isSameKey, versionOf } from './leaf.ts';
import { REPLACED_WORDS } from './sorted-leaves.ts';
import { sortByKey } from './sort-leaves.ts';
import { type Staged, STAGED_WORDS, Stager } from './stager.ts';
import { FRESH, type Trie } from './trie.ts';

/** A version and a count for each key of a batch. */
export interface KeyValues {
  readonly versions: Float64Array;
  readonly counts: Float64Array;
}

export class Batch {
  readonly #trie: Trie;
  readonly #stager: Stager;
  #leaves: Int32Array = new Int32Array(0);
  /** The caller's index of each sorted leaf. */
  #order: Int32Array = new Int32Array(0);
  #staged: Staged | undefined;

  constructor(hash: Hash, trie: Trie) {
    this.#trie = trie;
    this.#stager = new Stager(hash, trie);
  }

  /** How many keys the staged batch adds. */
  get added(): number {
    return this.#staged?.added ?? 0;
  }

  /** Plans to insert leaves. Returns the new root, or undefined if nothing changes. */
  stage(unsorted: Int32Array): Uint8Array | undefined {
    const leaves = this.#sort(unsorted);
    this.#staged = leaves.length > 0 ? this.#stager.stage(leaves) : undefined;
    return this.#staged?.value;
  }

  /** Sorts leaves, keeping the first of any duplicates. */
  #sort(unsorted: Int32Array): Int32Array {
    const { stride, latestWins } = this.#trie;
    if (this.#leaves.length < unsorted.length) this.#leaves = new Int32Array(2 * unsorted.length);
    const leaves = this.#leaves;
    let to = 0;
    this.#order = sortByKey(stride, unsorted, unsorted.length / stride);
    for (const leaf of this.#order) {
      copyWhole(stride, unsorted, leaf * stride, leaves, to);
      if (to === 0 || !isSameKey(leaves, to - stride, leaves, to)) to += stride;
    }
    assert(!latestWins || to === unsorted.length, 'the keys of an update must be distinct');
    return leaves.subarray(0, to);
  }

  /** For each staged leaf, in the caller's order: the leaf that it replaces, or zeros. */
  previous(): KeyValues {
    const [versions, counts] = [new Float64Array(this.#order.length), new Float64Array(this.#order.length)];
    const replaced = this.#staged?.replaced ?? new Int32Array(0);
    for (let at = 0; at < replaced.length; at += REPLACED_WORDS) {
      const leaf = this.#order[replaced[at]!]!;
      versions[leaf] = versionOf(replaced, at + 1);
      counts[leaf] = countOf(replaced, at + 1);
    }
    return { versions, counts };
  }

  commit(): void {
    if (this.#staged) this.#trie.root = write(this.#trie, this.#staged);
    this.#staged = undefined;
  }

  discard(): void {
    this.#staged = undefined;
  }
}

/** Applies staged changes to the trie and returns its root. */
function write(trie: Trie, { top, changed, nodes, nodeCount, buckets, bucketCount }: Staged): number {
  const newBuckets: number[] = [];
  const newNodes: number[] = [];
  const bucketOf = (bucket: number): number => (bucket < FRESH ? bucket : newBuckets[bucket - FRESH]!);
  const resolve = (reference: number): number => {
    if (reference < 0) return ~bucketOf(~reference);
    return reference < FRESH ? reference : newNodes[reference - FRESH]!;
  };
  for (let at = 0; at < bucketCount * STAGED_WORDS; at += STAGED_WORDS) {
    // New buckets appear in order of their temporary numbers.
    if (buckets[at]! >= FRESH) newBuckets.push(trie.buckets.allocate());
    trie.buckets.write(bucketOf(buckets[at]!), buckets, at + 1);
  }
  for (let at = 0; at < 2 * nodeCount; at += 2)
    newNodes.push(trie.makeNode(nodes[at]!, bucketOf(nodes[at + 1]!)));
  writeChanges(trie, changed, resolve);
  return resolve(top);
}
