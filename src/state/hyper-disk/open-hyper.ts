// Opens the hyper tree and the label index: loads their last images and replays later entries and
// headers. The two trees share one memory limit.
//
// If an image is corrupt, or a root differs from the digest in the log, that image is quarantined
// and its tree is rebuilt.
import { existsSync } from 'node:fs';
import { totalmem } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { QedError } from '../../base/errors.ts';
import { BATCH_EVENTS_MAX } from '../../protocol/limits.ts';
import { type EntrySegments } from '../../storage/segments/types.ts';
import { type HistoryView } from '../../trees/history/reader.ts';
import { shareMemory } from '../../trees/hyper/memory-shares.ts';
import { type HyperTree } from '../../trees/hyper/tree.ts';
import { LabelIndex } from '../chains/label-index.ts';
import { versionsFrom } from '../payloads.ts';
import { checkRoot, hyperReplay, indexReplay, type ReadHeaders, type TreeReplay } from '../rebuild-hyper.ts';
import { INDEX_DIRECTORY, pinTreeFiles, type PinnedFiles } from './tree-files.ts';
import { type HyperTuning, quarantine, TreeStore } from './tree-store.ts';

/** Events that an operator should know about. */
export type BalloonEvent =
  | { readonly kind: 'rebuilding'; readonly versions: number; readonly of: number }
  | { readonly kind: 'image-corrupt'; readonly why: string; readonly aside: string }
  | { readonly kind: 'image-failed'; readonly error: unknown };

export interface OpenHyperOptions {
  /** Null for a replica without headers, whose index stays empty. */
  readonly readHeaders: ReadHeaders | null;
  /** Needed to rebuild a tree from evicted entries. */
  readonly entries?: Pick<EntrySegments, 'isEvicted' | 'load'>;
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
  readonly prefetch?: (keys: Uint8Array) => void;
  /** The log size of the older image. Opening reads its last entry and all later ones. */
  readonly imagedSize: () => number;
  /** Writes both images now. A failure is reported as an event, and shows in `imagedSize`. */
  readonly imageTrees: () => Promise<void>;
  /** Keys in both trees per GiB of their memory limit. Inserts slow down as it grows. */
  readonly keysPerGib: () => number;
  readonly pinTreeFiles: () => PinnedFiles;
  readonly close: () => Promise<void>;
}

const TUNING: HyperTuning = {
  movedLeaves: 1 << 20,
  imageAfter: [100_000, 1_000_000],
  imageAtClose: 20_000,
  diskMs: 0.05,
  retryMs: 30_000,
};

/** Evicted events per step. With the rest of the last batch, they must fit into one load. */
const EVICTED_STEP = 6_000;

/** Interval between rebuild progress reports. */
const PROGRESS_INTERVAL_MS = 5_000;

/** A quarter of the memory available to this process. */
function memoryByDefault(): number {
  return Math.min(totalmem(), process.constrainedMemory() || Infinity) / 4;
}

/** The rest of the budget is for copy-on-write during images, eviction and state snapshots. */
const TREES_SHARE = 1 / 2;

/** Stores both trees under a directory. `memory` is their combined budget in bytes. */
export function hyperOnDisk(path: string, memory = memoryByDefault(), tuning = TUNING): OpenHyper {
  return async (view, options) => {
    const imaged = new Set(
      [path, join(path, INDEX_DIRECTORY)].filter((one) => existsSync(join(one, 'image'))),
    );
    for (;;) {
      const trees = new StoredTrees(view, { ...options, path, memory: TREES_SHARE * memory, tuning });
      try {
        await trees.recover();
        return trees;
      } catch (error) {
        await trees.stop();
        // Unreadable entries say nothing about the image.
        if (error instanceof QedError && error.kind === 'unavailable') throw error;
        if (!imaged.delete(trees.recovering)) throw error;
        const why = error instanceof Error ? error.message : String(error);
        options.onEvent({ kind: 'image-corrupt', why, aside: quarantine(trees.recovering) });
      }
    }
  };
}

interface StoredTreesOptions extends OpenHyperOptions {
  readonly path: string;
  readonly memory: number;
  readonly tuning: HyperTuning;
}

interface StoredTree extends TreeReplay {
  readonly store: TreeStore;
}

class StoredTrees implements OpenedHyper {
  readonly hyper: HyperTree;
  readonly index: LabelIndex;
  readonly prefetch: (keys: Uint8Array) => void;
  /** The directory of the tree to which an error of `recover` belongs. */
  recovering = '';
  readonly #view: HistoryView;
  readonly #options: StoredTreesOptions;
  readonly #trees: StoredTree[];

  constructor(view: HistoryView, options: StoredTreesOptions) {
    const { hash } = view;
    const { path, readHeaders, onEvent } = options;
    const common = {
      ...options,
      hash,
      onFailure: (error: unknown) => onEvent({ kind: 'image-failed', error }),
    };
    const hyperStore = new TreeStore({ ...common, latestWins: false });
    this.#view = view;
    this.#options = options;
    this.hyper = hyperStore.tree;
    this.prefetch = hyperStore.prefetch;
    this.#trees = [{ ...hyperReplay(view, this.hyper), store: hyperStore }];
    if (readHeaders) {
      const store = new TreeStore({ ...common, path: join(path, INDEX_DIRECTORY), latestWins: true });
      this.index = new LabelIndex(hash, store.tree);
      this.#trees.push({ ...indexReplay(view, this.index, readHeaders), store });
    } else this.index = new LabelIndex(hash);
  }

  /** Replays the trees in step, so that neither takes the other's share of memory. */
  async recover(): Promise<void> {
    const { size } = this.#view.history;
    for (const one of this.#trees) {
      this.recovering = one.store.path;
      one.store.load(size);
      await this.#reading(one.tree.version - 1, 1, () => checkRoot(this.#view, one));
    }
    this.#shareMemory();
    let reportedAt = performance.now();
    while (this.#oldest.tree.version < size) {
      await this.#advance(this.#oldest);
      await this.maintain();
      // Yield so that a response from a leaf writer can be handled.
      await nextTurn();
      const versions = this.#oldest.tree.version;
      if (versions < size && performance.now() - reportedAt < PROGRESS_INTERVAL_MS) continue;
      reportedAt = performance.now();
      this.#options.onEvent({ kind: 'rebuilding', versions, of: size });
    }
    for (const { store } of this.#trees) store.isOpening = false;
  }

  get #oldest(): StoredTree {
    return this.#trees.reduce((a, b) => (b.tree.version < a.tree.version ? b : a));
  }

  #advance(one: StoredTree): Promise<void> {
    this.recovering = one.store.path;
    return this.#reading(one.tree.version, EVICTED_STEP + BATCH_EVENTS_MAX, (isEvicted) => {
      one.step(isEvicted ? EVICTED_STEP : undefined);
      checkRoot(this.#view, one);
    });
  }

  async #reading(first: number, count: number, read: (isEvicted: boolean) => void): Promise<void> {
    const { entries } = this.#options;
    if (entries?.isEvicted(first)) await entries.load(versionsFrom(first, count), () => read(true));
    else read(false);
  }

  #shareMemory(): void {
    if (this.#options.readHeaders) shareMemory(this.#options.memory, this.hyper, this.index.tree);
  }

  readonly maintain = (): Promise<void> | undefined => {
    this.#shareMemory();
    const [first, second] = this.#trees.map(({ store }) => store.maintain());
    return first?.then(() => second) ?? second;
  };

  readonly imagedSize = (): number => Math.min(...this.#trees.map(({ store }) => store.imagedSize));

  readonly imageTrees = async (): Promise<void> => {
    await Promise.all(this.#trees.map(({ store }) => store.image()));
  };

  readonly keysPerGib = (): number =>
    (this.hyper.size + this.index.tree.size) / (this.#options.memory / TREES_SHARE / 2 ** 30);

  readonly pinTreeFiles = (): PinnedFiles => pinTreeFiles(this.#options.path);

  readonly close = async (): Promise<void> => {
    await Promise.all(this.#trees.map(({ store }) => store.close()));
  };

  async stop(): Promise<void> {
    await Promise.all(this.#trees.map(({ store }) => store.stop()));
  }
}
