// Persists one tree in a directory: writes images periodically, and evicts leaves to files at the
// memory limit. Worker threads start only when there is work for them.
import { existsSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { type Hash } from '../../../core/crypto/hash.ts';
import { type Eviction } from '../../../core/trees/hyper/evict.ts';
import { COUNTED_WORDS, LEAF_WORDS } from '../../../core/trees/hyper/leaf.ts';
import { HyperTree } from '../../../core/trees/hyper/tree.ts';
import { openImage, readImage, writeImage, type Image } from './image.ts';
import { type LeafStore, openLeafStore } from './leaf-files.ts';
import { TimeBudget } from './time-budget.ts';

/**
 * Replaying a version takes several times as long as writing this much of an image. A small tree,
 * such as most label indexes, is thus written often, and has little to replay in a log of any size.
 */
const IMAGE_BYTES_PER_VERSION = 400;
/**
 * An image waits for this many times the duration of the last one, unless obsolete leaf files waste
 * too much space. A huge tree or a slow disk thus lengthens the replay instead of slowing appends.
 */
const IMAGE_PAUSE_FACTOR = 4;

/** Write thresholds and intervals. Crash tests lower them. */
export interface HyperTuning {
  /** Number of leaves per evicted file. */
  readonly movedLeaves: number;
  /**
   * Limits for the backlog at which an image is due, which bounds the replay after a crash. Within
   * them it follows the size of the tree: see IMAGE_BYTES_PER_VERSION.
   */
  readonly imageAfter: readonly [min: number, max: number];
  /** Minimum number of new versions for an image on close. Below it, replay is faster. */
  readonly imageAtClose: number;
  /** A leaf read that takes at least this long counts as a page cache miss. */
  readonly diskMs: number;
  /** How long to wait after a failure, for example because the disk is full. */
  readonly retryMs: number;
}

/** Renames the image so that the next open ignores it and an operator can inspect it. */
export function quarantine(path: string): string {
  const image = join(path, 'image');
  const aside = `${image}.damaged`;
  if (existsSync(image)) renameSync(image, aside);
  return aside;
}

interface TreeStoreOptions {
  readonly hash: Hash;
  readonly path: string;
  readonly latestWins: boolean;
  readonly memory: number;
  readonly tuning: HyperTuning;
  readonly persist: () => Promise<void>;
  readonly onFailure: (error: unknown) => void;
}

export class TreeStore {
  readonly tree: HyperTree;
  readonly path: string;
  readonly #options: TreeStoreOptions;
  readonly #files: LeafStore;
  /** The next version and the number of keys of the image on disk. */
  #imaged: { readonly version: number; readonly size: number } = { version: 0, size: 0 };
  #imaging: Promise<void> | undefined;
  #evicting: Promise<void> | undefined;
  /** Parts being evicted, retained until the tree references their new file. */
  readonly #parts: Eviction[] = [];
  /** The file they were written to. The tree is updated only while no batch is staged. */
  #written: number | undefined;
  readonly #commitBudget = new TimeBudget(10);
  #retryAt = 0;
  /** Preferred earliest start of the next image. */
  #imageAt = 0;
  /** True if leaves are lost. No image may refer to them. */
  #isCorrupt = false;
  /** While opening, background work blocks no requests and is not throttled. */
  isOpening = true;

  constructor(options: TreeStoreOptions) {
    const { hash, path, latestWins, memory, tuning } = options;
    const onCorruption = (): void => {
      this.#isCorrupt = true;
      quarantine(path);
    };
    const stride = latestWins ? COUNTED_WORDS : LEAF_WORDS;
    this.path = path;
    this.#options = options;
    this.#files = openLeafStore(path, onCorruption, { diskMs: tuning.diskMs, stride });
    this.tree = new HyperTree(hash, { files: this.#files, memory, latestWins });
  }

  /** The keys of the image that `load` would use, and the memory that they take. */
  measureImage(size: number): { readonly size: number; readonly bytes: number } {
    const head = readImage(join(this.path, 'image'), (found) => (found.version > size ? undefined : found));
    return { size: head?.size ?? 0, bytes: head ? this.tree.bytesToLoad(head) : 0 };
  }

  /**
   * Loads the last image, unless the log was rolled back to a smaller `size`. If it needs more than
   * `bytesMax`, its leaves are spilled to files, and `onProgress` gets the share that is done.
   */
  async load(size: number, bytesMax: number, onProgress: (share: number) => void): Promise<void> {
    const image = openImage(join(this.path, 'image'));
    try {
      if (!image || image.head.version > size) {
        this.#files.keep([]);
        return;
      }
      this.#files.keep(image.head.files);
      this.#imaged = image.head;
      if (this.tree.bytesToLoad(image.head) <= bytesMax) {
        this.tree.load(image.head, image.readPiece);
        return;
      }
      this.tree.memory = bytesMax;
      await this.#loadSpilling(image, onProgress);
    } finally {
      image?.close();
    }
    // The new image frees the old leaf files, and saves the next start from spilling again.
    this.#startImage();
    await this.#imaging;
  }

  async #loadSpilling({ head, index }: Image, onProgress: (share: number) => void): Promise<void> {
    const { append, finish } = this.#files.beginRewrite(this.#options.tuning.movedLeaves);
    for (const leaves of this.tree.loadSpilling(head, index(), append)) {
      onProgress(leaves / head.size);
      await nextTurn();
    }
    finish();
  }

  get imagedSize(): number {
    return this.#isCorrupt ? 0 : this.#imaged.version;
  }

  /** Brings the image up to date. A failure goes to `onFailure`. */
  async image(): Promise<void> {
    await this.#imaging;
    if (!this.#isCorrupt && this.#backlog > 0) this.#startImage();
    await this.#imaging;
  }

  /** Versions since the last image, or new keys if there are more of those. */
  get #backlog(): number {
    return Math.max(this.tree.version - this.#imaged.version, this.tree.size - this.#imaged.size);
  }

  readonly prefetch = (keys: Uint8Array): void => {
    if (this.#files.isSlow()) this.#files.readAhead(this.tree.needed(keys));
  };

  readonly maintain = (): Promise<void> | undefined => {
    if (!this.tree.isStaged) this.#commitEviction();
    if (this.#isCorrupt || performance.now() < this.#retryAt) return undefined;
    if (this.tree.isFull && this.#written === undefined) this.#startEviction();
    const [min, max] = this.#options.tuning.imageAfter;
    const due = Math.min(Math.max(min, this.tree.allocatedBytes / IMAGE_BYTES_PER_VERSION), max);
    if (this.#backlog >= due && (performance.now() >= this.#imageAt || this.#files.isWasteful()))
      this.#startImage();
    return (
      (this.tree.isCopyLarge ? this.#imaging : undefined) ??
      (this.tree.needsBackpressure ? this.#evicting : undefined)
    );
  };

  /** Calls `end` whether the work succeeds or fails. */
  async #run(work: Promise<void>, end: () => void): Promise<void> {
    try {
      await work;
    } catch (error) {
      this.#retryAt = performance.now() + this.#options.tuning.retryMs;
      this.#options.onFailure(error);
    }
    end();
  }

  #startEviction(): void {
    this.#evicting ??= this.#run(this.#evict(), () => (this.#evicting = undefined));
  }

  #startImage(): void {
    this.#imaging ??= this.#run(this.#image(), () => (this.#imaging = undefined));
  }

  async #evict(): Promise<void> {
    // After a failure, retry with the same parts.
    if (this.#parts.length === 0) await this.#collect();
    if (this.#parts.length > 0) this.#written = await this.#files.write(this.#parts);
  }

  async #collect(): Promise<void> {
    const { tuning } = this.#options;
    const budget = new TimeBudget(10);
    let missing = tuning.movedLeaves;
    while (missing > 0) {
      const part = this.tree.collectEviction(missing);
      if (!part) return;
      if (part.count > 0) this.#parts.push(part);
      missing -= part.count;
      if (this.isOpening || !budget.end()) continue;
      await nextTurn();
      budget.begin();
    }
  }

  /** Commits evicted parts within the time budget, or all of them under memory pressure. */
  #commitEviction(): void {
    if (this.#written === undefined) return;
    this.#commitBudget.begin();
    do {
      const part = this.#parts.shift()!;
      this.#files.moved(part, this.#written, this.tree.commitEviction(this.#written, part));
    } while (
      this.#parts.length > 0 &&
      (this.isOpening || this.tree.needsBackpressure || !this.#commitBudget.end())
    );
    if (this.#parts.length === 0) this.#written = undefined;
  }

  async #image(): Promise<void> {
    const { path, persist } = this.#options;
    const begin = performance.now();
    const copy = this.tree.copy();
    const image = this.#files.beginImage();
    await writeImage({ path: join(path, 'image'), ...copy, files: image.files, persist });
    if (this.#isCorrupt) quarantine(path);
    this.#imaged = copy.head;
    image.done();
    const end = performance.now();
    this.#imageAt = end + IMAGE_PAUSE_FACTOR * (end - begin);
  }

  /** Writes a last image, so that the log opens quickly. */
  async close(): Promise<void> {
    await this.#imaging;
    if (!this.#isCorrupt && this.#backlog >= this.#options.tuning.imageAtClose) this.#startImage();
    await this.stop();
  }

  async stop(): Promise<void> {
    await this.#imaging;
    await this.#evicting;
    this.#files.close();
  }
}
