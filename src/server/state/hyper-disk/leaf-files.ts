// Files of hyper tree leaves evicted from memory. Each is sorted by key, immutable, and deleted
// once it has no live leaves.
//
// Images (image.ts) reference these files, so deletion waits for a durable image that was started
// after the file's last leaf moved elsewhere.
import { closeSync, existsSync, fdatasyncSync, openSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { makeDirectorySync } from '../../../core/base/make-directory.ts';
import { QedError, reasonOf } from '../../../core/base/errors.ts';
import { type Eviction } from '../../../core/trees/hyper/evict.ts';
import { NEEDED_WORDS } from '../../../core/trees/hyper/prefetch-plan.ts';
import { bytesOf } from '../../../core/trees/hyper/slab.ts';
import { type AppendLeaves } from '../../../core/trees/hyper/spill-copy.ts';
import { ReadAhead } from './read-ahead.ts';
import { startWorker, createPool } from '../../../core/base/workers.ts';
import { writeParts, type LeafJob } from './leaf-io.ts';

const NAME = /^leaves-([0-9]{1,9})$/;

/** Number of live leaves per file. */
export type FileCounts = readonly (readonly [file: number, leaves: number])[];

export type LeafStore = ReturnType<typeof openLeafStore>;

/** A job that is only slow must not be repeated, because both would write the same file. */
const JOB_MS_MAX = 24 * 3_600_000;
/**
 * The pool has one thread for each tree, even on a single core, because a job waits for the disk.
 */
const writers = createPool<LeafJob, number>(2, () => startWorker('leaf-thread', import.meta.url), JOB_MS_MAX);

const REWRITE_BUFFER_WORDS = 1 << 18;

interface LeafFile {
  readonly fd: number;
  leaves: number;
  /** Number of images started when the file became obsolete. */
  endedAt: number;
}

/**
 * `onCorruption` is called before a corruption error is thrown. A read that takes at least `diskMs`
 * counts as a page cache miss. `stride` is the number of words per leaf.
 */
export function openLeafStore(
  directory: string,
  onCorruption: () => void,
  { diskMs, stride }: { readonly diskMs: number; readonly stride: number },
  pool = writers,
) {
  const files = new Map<number, LeafFile>();
  const pathOf = (file: number): string => join(directory, `leaves-${file}`);
  const ahead = new ReadAhead(diskMs, stride);
  /** File 0 is reserved for buckets without evicted leaves. */
  let nextFile = 1;
  let images = 0;
  makeDirectorySync(directory);

  function fileOf(number: number): LeafFile {
    const file = files.get(number);
    if (file) return file;
    throw corrupt(number, 'it is missing');
  }

  function corrupt(number: number, why: string): QedError {
    onCorruption();
    return new QedError('store-corrupt', `${pathOf(number)} is corrupt: ${why}`, {
      hint: 'Restart the node to rebuild the hyper tree from the log entries.',
    });
  }

  function remove(number: number, { fd }: LeafFile): void {
    closeSync(fd);
    rmSync(pathOf(number), { force: true });
    files.delete(number);
  }

  async function write(parts: readonly Eviction[]): Promise<number> {
    const number = nextFile++;
    const path = pathOf(number);
    const extents = parts.flatMap((part) => part.extents);
    const fds = new Map(extents.map(({ file }) => [file, fileOf(file).fd]));
    try {
      const job = { path, parts, fds, stride };
      // The leaves are in shared memory, so a job has only a nominal size.
      const short = (await pool(job, 1)) ?? writeParts(job);
      if (short > 0) throw corrupt(short, 'it is too short');
      files.set(number, { fd: openSync(path, 'r'), leaves: 0, endedAt: Infinity });
      return number;
    } catch (error) {
      rmSync(path, { force: true });
      throw error;
    }
  }

  /** Starts new files of about `fileLeaves` leaves, which replace all others at `finish`. */
  function beginRewrite(fileLeaves: number): { readonly append: AppendLeaves; readonly finish: () => void } {
    const replaced = [...files.values()];
    const buffer = new Int32Array(REWRITE_BUFFER_WORDS);
    let buffered = 0;
    let current: LeafFile | undefined;

    function flush(file: LeafFile): void {
      writeFileSync(file.fd, bytesOf(buffer.subarray(0, buffered)));
      buffered = 0;
    }

    function endFile(): void {
      if (!current) return;
      flush(current);
      fdatasyncSync(current.fd);
    }

    function append(leaves: Int32Array): ReturnType<AppendLeaves> {
      if (!current || current.leaves >= fileLeaves) {
        endFile();
        current = { fd: openSync(pathOf(nextFile), 'w+', 0o600), leaves: 0, endedAt: Infinity };
        files.set(nextFile++, current);
      }
      for (const word of leaves) {
        if (buffered === buffer.length) flush(current);
        buffer[buffered++] = word;
      }
      const first = current.leaves;
      current.leaves += leaves.length / stride;
      return { file: nextFile - 1, first };
    }

    return {
      append: (leaves) => rewriting(() => append(leaves)),
      finish() {
        rewriting(endFile);
        for (const file of replaced) {
          file.leaves = 0;
          file.endedAt = images;
        }
      },
    };
  }

  /** A failed write must not be taken for a corrupt image. */
  function rewriting<Result>(work: () => Result): Result {
    try {
      return work();
    } catch (cause) {
      throw new QedError(
        'store-failed',
        `cannot spill the tree in ${directory} to disk: ${reasonOf(cause)}`,
        {
          hint: 'The tree was saved with more memory. Raise --memory, or free as much disk space as that directory takes.',
          cause,
        },
      );
    }
  }

  return {
    beginRewrite,
    read(number: number, first: number, count: number, to: Int32Array) {
      const { fd } = fileOf(number);
      if (!ahead.read(fd, first * stride, to.subarray(0, count * stride)))
        throw corrupt(number, 'it is too short');
    },
    corrupt,
    /** True if reads are slow enough to justify prefetching. */
    isSlow: () => ahead.decide(),
    /** Starts prefetching leaves: see prefetch-plan.ts. */
    readAhead(needed: Int32Array) {
      for (let at = 0; at < needed.length; at += NEEDED_WORDS) needed[at] = files.get(needed[at]!)?.fd ?? -1;
      ahead.start(needed);
    },
    /** Writes the leaves of several parts to a new file, and returns its number. */
    write,
    /** Updates the live leaf counts after a part has become `written` leaves of `file`. */
    moved({ extents }: Eviction, target: number, written: number) {
      fileOf(target).leaves += written;
      for (const { file: number, count } of extents) {
        const file = fileOf(number);
        file.leaves -= count;
        if (file.leaves === 0) file.endedAt = images;
      }
    },
    /** True if over an eighth of the files are obsolete and can be deleted after the next image. */
    isWasteful: () => 8 * [...files.values()].filter(({ leaves }) => leaves === 0).length > files.size,
    /** Returns the files that a new image references. Call `done` once it is durable. */
    beginImage() {
      const image = ++images;
      const needed = [...files].filter(([, { leaves }]) => leaves > 0);
      return {
        files: needed.map(([number, { leaves }]) => [number, leaves] as const),
        done() {
          for (const [number, file] of [...files]) if (file.endedAt < image) remove(number, file);
        },
      };
    },
    /** Opens the files referenced by a loaded image and deletes all others. */
    keep(needed: FileCounts) {
      const numbers = new Set(needed.map(([number]) => number));
      for (const name of readdirSync(directory)) {
        const number = NAME.exec(name)?.[1];
        if (number === undefined) continue;
        nextFile = Math.max(nextFile, Number(number) + 1);
        if (!numbers.has(Number(number))) rmSync(join(directory, name));
      }
      for (const [number, leaves] of needed) {
        if (!existsSync(pathOf(number))) throw corrupt(number, 'it is missing');
        files.set(number, { fd: openSync(pathOf(number), 'r'), leaves, endedAt: Infinity });
      }
    },
    close() {
      for (const { fd } of files.values()) closeSync(fd);
      files.clear();
    },
  };
}
