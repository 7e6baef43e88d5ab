// Opens the hyper tree and the label index: loads their last images and replays later entries and
// headers. The two trees share one memory limit.
//
// If an image is corrupt, or a root differs from the digest in the log, that image is quarantined
// and its tree is rebuilt.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { QedError, reasonOf } from '../../../core/base/errors.ts';
import { treesBudget } from '../../../core/base/memory/machine.ts';
import { BATCH_EVENTS_MAX } from '../../../core/protocol/limits.ts';
import { type HistoryView } from '../../../core/trees/history/reader.ts';
import { shareMemory } from '../../../core/trees/hyper/memory-shares.ts';
import { type HyperTree } from '../../../core/trees/hyper/tree.ts';
import { LabelIndex } from '../chains/label-index.ts';
import { versionsFrom } from '../payloads.ts';
import { checkRoot, hyperReplay, indexReplay, type ReadHeaders, type TreeReplay } from './rebuild-hyper.ts';
import { INDEX_DIRECTORY, pinTreeFiles, type PinnedFiles } from './tree-files.ts';
import { type HyperTuning, quarantine, TreeStore } from './tree-store.ts';
import { type Entries } from '../../storage/segments/entries.ts';

/** Events that an operator should know about. */
export type BalloonEvent =
  | { readonly kind: 'rebuilding'; readonly versions: number; readonly of: number }
  | { readonly kind: 'image-corrupt'; readonly why: string; readonly aside: string }
  | { readonly kind: 'image-failed'; readonly error: unknown };

export interface OpenHyperOptions {
  /** Supplies the label index with headers. Null if there are none: the index then stays empty. */
  readonly readHeaders: ReadHeaders | null;
  /** The stored entries, for rebuilding a tree after some were evicted. */
  readonly entries?: Pick<Entries, 'isEvicted' | 'load' | 'eventDigests'>;
  /** Makes all entries and headers in the trees durable. */
  readonly persist: () => Promise<void>;
  readonly onEvent: (event: BalloonEvent) => void;
}

export type OpenHyper = (view: HistoryView, options: OpenHyperOptions) => Promise<OpenedHyper>;

export interface OpenedHyper {
  readonly hyper: HyperTree;
  readonly index: LabelIndex;
  /**
   * Call after commits to start any due background work. Returns a promise if further batches
   * should wait for memory (backpressure).
   */
  readonly maintain: () => Promise<void> | undefined;
  /** Prefetches the leaves for event digests that are likely to be inserted soon. */
  readonly prefetch: (keys: Uint8Array) => void;
  /** The log size of the older image. Opening reads its last entry and all later ones. */
  readonly imagedSize: () => number;
  /** Writes both images now. A failure is reported as an event, and shows in `imagedSize`. */
  readonly imageTrees: () => Promise<void>;
  /** Keys in both trees per GiB of the memory limit. Inserts slow down as it grows. */
  readonly keysPerGib: () => number;
  readonly pinTreeFiles: () => PinnedFiles;
  readonly close: () => Promise<void>;
}

/** A leaf on its way to a file, with the words for the leaf that it shadows. */
const MOVED_LEAF_BYTES = 48;

const TUNING: Omit<HyperTuning, 'movedLeaves'> = {
  imageAfter: [100_000, 500_000],
  imageAtClose: 20_000,
  diskMs: 0.05,
  retryMs: 30_000,
};

/** Evicted events per step. With the rest of the last batch, they must fit into one load. */
const EVICTED_STEP = 6_000;

/**
 * Images are loaded as they are up to this multiple of the memory limit. Trees can exceed the limit
 * a little while they are evicted, and a restart with the same limit must not rewrite them.
 */
const IMAGE_EXCESS = 1.25;

/** Interval between rebuild progress reports. */
const PROGRESS_INTERVAL_MS = 5_000;

/** Stores both trees under a directory. `memory` is their combined budget in bytes. */
export function hyperOnDisk(
  path: string,
  memory = treesBudget().trees,
  tuning: HyperTuning = { ...TUNING, movedLeaves: Math.floor(treesBudget().eviction / MOVED_LEAF_BYTES) },
): OpenHyper {
  return async (view, options) => {
    const { hash, history } = view;
    const { readHeaders, entries, persist, onEvent } = options;
    const indexPath = join(path, INDEX_DIRECTORY);
    const imaged = new Set([path, indexPath].filter((one) => existsSync(join(one, 'image'))));
    const onFailure = (error: unknown) => onEvent({ kind: 'image-failed', error });
    const common = { hash, memory, tuning, persist, onFailure };
    /** The directory of the tree to which an error of `recover` belongs. */
    let recovering = path;

    async function reading(first: number, count: number, read: (isEvicted: boolean) => void): Promise<void> {
      if (entries?.isEvicted(first)) await entries.load(versionsFrom(first, count), () => read(true));
      else read(false);
    }

    /** Replays the trees in step, so that neither takes the other's share of memory. */
    async function recover(trees: readonly StoredTree[]): Promise<void> {
      const oldest = () => trees.reduce((a, b) => (b.tree.version < a.tree.version ? b : a));
      let reportedAt = performance.now();
      function report(versions: number): void {
        if (versions < history.size && performance.now() - reportedAt < PROGRESS_INTERVAL_MS) return;
        reportedAt = performance.now();
        onEvent({ kind: 'rebuilding', versions, of: history.size });
      }

      const images = trees.map(({ store }) => {
        recovering = store.path;
        return store.measureImage(history.size);
      });
      const limits = limitsToLoad(memory, images);
      for (const [i, one] of trees.entries()) {
        recovering = one.store.path;
        await one.store.load(history.size, limits[i]!, (done) =>
          report(Math.floor(((i + done) / trees.length) * (history.size - 1))),
        );
        await reading(one.tree.version - 1, 1, () => checkRoot(view, one));
      }
      share(trees);
      for (let one = oldest(); one.tree.version < history.size; one = oldest()) {
        recovering = one.store.path;
        await reading(one.tree.version, EVICTED_STEP + BATCH_EVENTS_MAX, (isEvicted) => {
          one.step(isEvicted ? EVICTED_STEP : undefined);
          checkRoot(view, one);
        });
        await maintain(trees);
        // Yield so that a response from a leaf writer can be handled.
        await nextTurn();
        report(oldest().tree.version);
      }
      for (const { store } of trees) store.isOpening = false;
    }

    function share([hyper, index]: readonly StoredTree[]): void {
      if (hyper && index) shareMemory(common.memory, hyper.tree, index.tree);
    }

    function maintain(trees: readonly StoredTree[]): Promise<void> | undefined {
      share(trees);
      const [first, second] = trees.map(({ store }) => store.maintain());
      return first?.then(() => second) ?? second;
    }

    for (;;) {
      const hyperStore = new TreeStore({ ...common, path, latestWins: false });
      const indexStore = readHeaders && new TreeStore({ ...common, path: indexPath, latestWins: true });
      const { tree: hyper, prefetch } = hyperStore;
      const index = new LabelIndex(hash, indexStore?.tree);
      const trees = [{ ...hyperReplay(view, hyper, entries?.eventDigests.bind(entries)), store: hyperStore }];
      if (indexStore) trees.push({ ...indexReplay(view, index, readHeaders), store: indexStore });
      const onAll = async (action: 'image' | 'close' | 'stop'): Promise<void> => {
        await Promise.all(trees.map(({ store }) => store[action]()));
      };
      try {
        await recover(trees);
        return {
          hyper,
          index,
          prefetch,
          maintain: () => maintain(trees),
          imagedSize: () => Math.min(...trees.map(({ store }) => store.imagedSize)),
          imageTrees: () => onAll('image'),
          keysPerGib: () => (hyper.size + index.tree.size) / (treesBudget().limit / 2 ** 30),
          pinTreeFiles: () => pinTreeFiles(path),
          close: () => onAll('close'),
        };
      } catch (error) {
        await onAll('stop');
        // Unreadable entries say nothing about the image.
        if (error instanceof QedError && error.kind === 'unavailable') throw error;
        if (!imaged.delete(recovering)) throw error;
        onEvent({ kind: 'image-corrupt', why: reasonOf(error), aside: quarantine(recovering) });
      }
    }
  };
}

/** The memory that each image may take. There is no limit if they fit together. */
function limitsToLoad(memory: number, images: readonly { size: number; bytes: number }[]): number[] {
  const total = images.reduce((sum, { bytes }) => sum + bytes, 0);
  if (total <= IMAGE_EXCESS * memory) return images.map(() => Infinity);
  const shares = images.map(({ size }) => ({ size, allocatedBytes: 0, memory }));
  if (shares[0] && shares[1]) shareMemory(memory, shares[0], shares[1]);
  return shares.map((share) => share.memory);
}

interface StoredTree extends TreeReplay {
  readonly store: TreeStore;
}
