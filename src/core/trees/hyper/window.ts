// A window is a run of consecutive batches that are staged at once, with the root after each.
//
// A node stages a window of one batch. An auditor knows many batches in advance. It needs the same
// hashes as batch by batch, but computes those of a level together, which is many times as fast.

/**
 * The most hashes of a window of several batches, in all trees together. They stay in memory, and
 * nothing else runs meanwhile. The number of keys is no bound: a log that chooses its keys can make
 * each take a hash at all 256 levels.
 */
export const WINDOW_HASHES_MAX = 2 ** 19;

/** Staging was abandoned, and has changed nothing. A window of one batch is never too large. */
export class WindowTooLarge extends Error {}

export class Window {
  readonly firstVersion: number;
  readonly batches: number;
  /** The hashes that staging has computed so far. */
  hashes = 0;
  /** The batch of each event before the last batch. */
  readonly #batchOfEvent: Int32Array;

  /** `starts` has the first version of each batch. */
  constructor(starts: readonly number[]) {
    const first = starts[0]!;
    this.firstVersion = first;
    this.batches = starts.length;
    this.#batchOfEvent = new Int32Array(starts.at(-1)! - first);
    for (let batch = 1; batch < starts.length - 1; batch++)
      this.#batchOfEvent.fill(batch, starts[batch]! - first, starts[batch + 1]! - first);
  }

  /** The batch of a version in the window, counted from 0. */
  batchOf(version: number): number {
    const event = version - this.firstVersion;
    return event < this.#batchOfEvent.length ? this.#batchOfEvent[event]! : this.batches - 1;
  }

  /** Counts hashes before they are computed. */
  spend(hashes: number): void {
    this.hashes += hashes;
    if (this.batches > 1 && this.hashes > WINDOW_HASHES_MAX) throw new WindowTooLarge();
  }
}
