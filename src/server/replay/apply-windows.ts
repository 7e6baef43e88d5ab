// Applies batches to an auditor's trees, a window at a time (trees/hyper/window.ts). Both roots are
// compared after every batch, because a false root can be temporary.
import { isSameAt } from '../../core/base/bytes.ts';
import { concatAll } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';
import { digestsOf } from '../state/balloon.ts';
import { headerRunOf, type LabelIndex } from '../state/chains/label-index.ts';
import { ENTRY_BYTES, ENTRY_HYPER_AT, ENTRY_INDEX_AT } from '../../core/trees/history/entry.ts';
import { type HyperTree } from '../../core/trees/hyper/tree.ts';
import { Window, WINDOW_HASHES_MAX, WindowTooLarge } from '../../core/trees/hyper/window.ts';
import { type Mismatch, type VerifiedBatch } from './replica.ts';

/** The limit for the entries and headers of a window. It bounds the work other than hashing. */
const WINDOW_BYTES_MAX = 2 * 1024 * 1024;

export class WindowApplier {
  readonly #hyper: HyperTree;
  readonly #index: LabelIndex | undefined;
  /** The size of the next window. It follows the hashes that a byte took in the last one. */
  #bytes = WINDOW_BYTES_MAX / 4;
  /** After a mismatch in a window, single batches find the first invalid one. */
  #isSearching = false;

  /** Without an index, headers are ignored. */
  constructor(hyper: HyperTree, index: LabelIndex | undefined) {
    this.#hyper = hyper;
    this.#index = index;
  }

  /**
   * Does a bounded amount of work on the batches from `from` on, and returns how many it has
   * committed. After 0, the next call tries fewer. A mismatch is that of the batch at `from`.
   */
  step(all: readonly VerifiedBatch[], from: number): number | Mismatch {
    const { batches, bytes } = takeBatches(all, from, this.#isSearching ? 0 : this.#bytes);
    const window = new Window(batches.map(({ versionFirst }) => versionFirst));
    try {
      const mismatch = this.#stage(batches, window);
      if (mismatch) {
        this.#isSearching = true;
        return batches.length === 1 ? mismatch : 0;
      }
      this.#hyper.commit();
      this.#index?.commit();
      return batches.length;
    } catch (error) {
      if (error instanceof WindowTooLarge) return 0;
      throw error;
    } finally {
      for (const tree of [this.#hyper, this.#index]) if (tree?.isStaged) tree.discard();
      // Aiming at half the limit also halves a window that was too large.
      this.#bytes = Math.min(WINDOW_BYTES_MAX, (bytes * WINDOW_HASHES_MAX) / 2 / window.hashes);
    }
  }

  /** The details of a mismatch hold only for a window of one batch. */
  #stage(batches: readonly VerifiedBatch[], window: Window): Mismatch | undefined {
    const batch = batches[0]!;
    const entries = concatAll(batches.map((one) => one.entries));
    const recomputed = this.#hyper.stage(digestsOf(entries), batch.versionFirst, window);
    if (!areLogged(recomputed, batches, ENTRY_HYPER_AT))
      return { rule: 'hyper-digest', batch, recomputed, tree: this.#hyper };
    if (!this.#index) return undefined;
    const headers = batches.flatMap((one) => one.headers);
    const linked = this.#index.check(headerRunOf(headers, entries), batch.versionFirst, window);
    if ('mismatch' in linked) return { rule: 'link', batch, ...linked.mismatch };
    if (!areLogged(linked.indexDigest, batches, ENTRY_INDEX_AT))
      return { rule: 'index-digest', batch, recomputed: linked.indexDigest, tree: this.#index.tree };
    return undefined;
  }
}

/** True if the last entry of each batch has that batch's root at offset `at`. */
function areLogged(roots: Uint8Array, batches: readonly VerifiedBatch[], at: number): boolean {
  return batches.every(({ entries }, i) =>
    isSameAt(roots, i * DIGEST_BYTES, entries, entries.length - ENTRY_BYTES + at, DIGEST_BYTES),
  );
}

/** The batches from `from` on whose entries and headers fit into `bytesMax`, but at least one. */
export function takeBatches(all: readonly VerifiedBatch[], from: number, bytesMax: number) {
  let to = from;
  let bytes = 0;
  for (; to < all.length; to++) {
    const { entries, headers } = all[to]!;
    const total = headers.reduce((sum, { length }) => sum + length, bytes + entries.length);
    if (to > from && total > bytesMax) break;
    bytes = total;
  }
  return { batches: all.slice(from, to), bytes };
}
