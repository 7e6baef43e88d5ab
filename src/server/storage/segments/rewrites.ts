// Replaces files without blocking flushes: create the new ones, switch the Store's index in one
// durable write, then delete the old ones. After a crash, opening deletes whichever files the index
// does not name.
//
// Files are never edited in place, because a crash would leave blocks that match neither version.
// Tasks run one at a time, because each computes its new files from the current ones: of two
// overlapping tasks, the later commit would bring back what the earlier one has removed.
import { assert } from '../../../core/base/errors.ts';
import { Mutex } from '../../../core/base/mutex.ts';
import { type Store } from '../store.ts';
import { type WriteBuffer } from '../write-buffer.ts';
import { type Written } from './layout.ts';
import { type SegmentFiles } from './types.ts';

export interface IndexChange extends Written {
  /** The files that the rows name. Any other file that the task has created is deleted. */
  readonly named: readonly string[];
  /** The files that the index no longer names. */
  readonly obsolete: readonly string[];
}

export class Rewrites {
  /** Held from the computation of index rows until their commit, also by flushes. */
  readonly indexLock = new Mutex();
  readonly #tasks = new Mutex();
  readonly #store: Store;
  readonly #buffer: WriteBuffer;
  readonly #files: SegmentFiles;
  /** Files outside the index that may exist. Only the running task changes them. */
  readonly #unreferenced = new Set<string>();
  #isRunning = false;
  /** True if a deletion has failed. The next task repeats it. */
  hasLeftovers = false;

  constructor(store: Store, buffer: WriteBuffer, files: SegmentFiles) {
    this.#store = store;
    this.#buffer = buffer;
    this.#files = files;
  }

  /** Flushes durably first, so that recovery from the WAL cannot restore what the task removes. */
  run<Result>(task: () => Promise<Result>): Promise<Result> {
    return this.#tasks.run(async () => {
      await this.#buffer.flush({ durable: true });
      await this.#deleteUnreferenced();
      this.#isRunning = true;
      try {
        return await task();
      } catch (error) {
        // Frees the space of unfinished files. If that fails too, the next task repeats it.
        await this.#deleteUnreferenced().catch(() => undefined);
        throw error;
      } finally {
        this.#isRunning = false;
      }
    });
  }

  /** Only within `run`. The next `commit` adds the file to the index, or deletes it. */
  create(name: string, bytes: Uint8Array): Promise<void> {
    assert(this.#isRunning, 'a file was created outside a rewrite');
    this.#unreferenced.add(name);
    return this.#files.write(name, 0, bytes);
  }

  /** Only within `run`. Buffered rows become durable before the changes. */
  async commit(plan: () => readonly IndexChange[]): Promise<void> {
    assert(this.#isRunning, 'the index was changed outside a rewrite');
    await this.#buffer.flush({ durable: false });
    await this.indexLock.run(async () => {
      const changes = plan();
      // If the write fails, its outcome is unknown, so both the old and the new files must stay.
      for (const name of changes.flatMap(({ named }) => named)) this.#unreferenced.delete(name);
      const rows = changes.flatMap((change) => change.rows);
      await this.#store.write(rows, { durable: true });
      for (const { commit, obsolete } of changes) {
        commit();
        for (const name of obsolete) this.#unreferenced.add(name);
      }
    });
    await this.#deleteUnreferenced();
  }

  async idle(): Promise<void> {
    await this.#tasks.idle();
    await this.indexLock.idle();
  }

  async #deleteUnreferenced(): Promise<void> {
    try {
      for (const name of this.#unreferenced) {
        await this.#files.remove(name);
        this.#unreferenced.delete(name);
      }
    } finally {
      this.hasLeftovers = this.#unreferenced.size > 0;
    }
  }
}
