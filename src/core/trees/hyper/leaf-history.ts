// Staging inserts the leaves as they are after the whole window. This module recovers the rest: the
// batch in which each leaf appeared, and the versions that it had before.
import { copyLeaf, LEAF_WORDS, setVersion, versionOf } from './leaf.ts';
import { type Int32List } from './slab.ts';
import { REPLACED_WORDS } from './sorted-leaves.ts';
import { NEVER, type Timelines } from './timelines.ts';
import { type Window } from './window.ts';

/**
 * For each key of a latest-wins tree that several batches of the window change: its version after
 * each of them but the last, in ascending order.
 */
export type EarlierVersions = readonly (readonly number[] | undefined)[];

interface NewLeaves {
  /** The leaves in key order. */
  readonly leaves: Int32Array;
  readonly stride: number;
  /** The index of each leaf in `earlier`. */
  readonly order: Int32Array;
  /** Undefined in a first-wins tree, whose leaves never change. */
  readonly earlier: EarlierVersions | undefined;
  /** The old leaves that the new ones have replaced so far: see sorted-leaves.ts. */
  readonly replaced: Int32List;
}

export class LeafHistory {
  readonly #window: Window;
  readonly #new: NewLeaves;
  readonly #scratch = new Int32Array(LEAF_WORDS);
  /** The first batch that changes the open bucket. No earlier one needs its old leaves. */
  #since = 0;
  #nextLeaf = 0;
  #nextReplaced = 0;

  constructor(window: Window, newLeaves: NewLeaves) {
    this.#window = window;
    this.#new = newLeaves;
  }

  /** Call this before the new leaves in [from, to) are merged into a bucket. */
  openBucket(from: number, to: number): void {
    this.#since = NEVER;
    for (let leaf = from; leaf < to; leaf++) this.#since = Math.min(this.#since, this.#firstBatch(leaf));
    this.#nextLeaf = from;
    this.#nextReplaced = this.#new.replaced.length;
  }

  #firstBatch(leaf: number): number {
    const { leaves, stride, order, earlier } = this.#new;
    return this.#window.batchOf(earlier?.[order[leaf]!]?.[0] ?? versionOf(leaves, leaf * stride));
  }

  /** Schedules the timeline of a leaf of the open bucket. Its leaves must come in key order. */
  addTimeline(timelines: Timelines, leaves: Int32Array, at: number): number {
    const version = versionOf(leaves, at);
    if (version < this.#window.firstVersion) return timelines.addLeaf(leaves, at, this.#since, true);
    const timeline = timelines.next;
    if (this.#new.earlier) this.#addEarlier(timelines, this.#nextLeaf++);
    timelines.addLeaf(leaves, at, this.#window.batchOf(version), true);
    return timeline;
  }

  /** Schedules the leaf that a new one replaces, and then the new one's earlier versions. */
  #addEarlier(timelines: Timelines, leaf: number): void {
    const { leaves, stride, order, earlier, replaced } = this.#new;
    if (this.#nextReplaced < replaced.length && replaced.items[this.#nextReplaced] === leaf) {
      if (this.#since < this.#firstBatch(leaf))
        timelines.addLeaf(replaced.items, this.#nextReplaced + 1, this.#since, false);
      this.#nextReplaced += REPLACED_WORDS;
    }
    const versions = earlier?.[order[leaf]!];
    if (!versions) return;
    copyLeaf(leaves, leaf * stride, this.#scratch, 0);
    for (const version of versions) {
      setVersion(this.#scratch, 0, version);
      timelines.addLeaf(this.#scratch, 0, this.#window.batchOf(version), false);
    }
  }
}
