// File system operations used by the WAL and segments. Implemented below on node:fs, and with fault
// injection in testutils/fakes/fake-disk.ts.
//
// Guarantees:
// - `write` writes everything or rejects.
// - Bytes written before a `sync` that resolved survive a crash of the machine.
// - New, renamed and removed names survive it once `syncDirectory` has resolved.
// - After a rejected `sync`, the content of the disk is unknown. Do not repeat the `sync`: it may
//   succeed although the bytes were lost.
import fs from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { syncDirectory } from '../../core/base/atomic-file.ts';
import { QedError } from '../../core/base/errors.ts';
import { fieldOf } from '../../core/base/json.ts';
import { nodeClock } from '../../core/base/clock.ts';
import { createInlineReads } from './inline-reads.ts';
import { storeError } from './level-errors.ts';
import { openLevel } from './level-open.ts';
import { makeDirectory } from '../../core/base/make-directory.ts';

export interface DiskFile {
  write(bytes: Uint8Array, position: number): Promise<void>;
  /**
   * Reads up to `length` bytes from `position`, fewer only at the end of the file. It is
   * synchronous because the bytes were written recently and are still in the system's cache.
   */
  readSync(position: number, length: number): Uint8Array;
  truncate(size: number): Promise<void>;
  sync(): Promise<void>;
  close(): Promise<void>;
}

export interface DiskReader extends Pick<DiskFile, 'readSync'> {
  read(position: number, length: number): Promise<Uint8Array>;
  size(): number;
  close(): void;
}

export interface Disk {
  /** Durably creates the directory and any missing parents. */
  makeDirectory(path: string): Promise<void>;
  list(directory: string): Promise<readonly string[]>;
  read(path: string): Promise<Uint8Array>;
  /** Opens a file for reading and writing, and creates it if it does not exist. */
  open(path: string): Promise<DiskFile>;
  /** Opens an existing file for reading. */
  openReader(path: string): DiskReader;
  rename(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  syncDirectory(path: string): Promise<void>;
  /** Rejects with `store-locked` if the lock is held. Process exit always releases the lock. */
  lock(path: string): Promise<() => Promise<void>>;
}

const files = {
  close: promisify(fs.close),
  fdatasync: promisify(fs.fdatasync),
  ftruncate: promisify(fs.ftruncate),
  open: promisify(fs.open),
  read: promisify(fs.read),
  write: promisify(fs.write),
};

const FILE_MODE = 0o600;
const SHORT_READ_BYTES = 32 * 1024;
const readInline = createInlineReads(nodeClock);

export const nodeDisk: Disk = {
  async makeDirectory(path) {
    const first = await makeDirectory(path);
    if (first === undefined) return;
    for (let made = path; made.length >= first.length; made = dirname(made))
      await nodeDisk.syncDirectory(dirname(made));
  },
  list: (directory) => fs.promises.readdir(directory),
  read: (path) => fs.promises.readFile(path),
  async open(path) {
    return nodeFile(await files.open(path, fs.constants.O_RDWR | fs.constants.O_CREAT, FILE_MODE));
  },
  openReader(path) {
    const fd = fs.openSync(path, 'r');
    return {
      readSync: (position, length) => readAt(fd, position, new Uint8Array(length)),
      async read(position, length) {
        const bytes = new Uint8Array(length);
        const cached = length <= SHORT_READ_BYTES && (await readInline(() => readAt(fd, position, bytes)));
        if (cached) return cached;
        let done = 0;
        while (done < length) {
          const { bytesRead } = await files.read(fd, bytes, done, length - done, position + done);
          if (bytesRead === 0) break;
          done += bytesRead;
        }
        return bytes.subarray(0, done);
      },
      size: () => fs.fstatSync(fd).size,
      close: () => fs.closeSync(fd),
    };
  },
  rename: (from, to) => fs.promises.rename(from, to),
  remove: (path) => fs.promises.unlink(path),
  syncDirectory,
  lock,
};

/** Suffix of a file that `replaceFile` has not yet renamed into place. */
export const UNFINISHED = '.new';

/** Atomic write through a `Disk`, which tests can crash at every step. Returns the open file. */
export async function replaceFile(disk: Disk, path: string, bytes: Uint8Array): Promise<DiskFile> {
  const file = await disk.open(path + UNFINISHED);
  try {
    await file.truncate(0);
    await file.write(bytes, 0);
    await file.sync();
    await disk.rename(path + UNFINISHED, path);
    await disk.syncDirectory(dirname(path));
    return file;
  } catch (error) {
    await file.close();
    throw error;
  }
}

/**
 * Writes up to this size only take a short copy to the page cache, and are synchronous. A record's
 * fsync can then start before the event loop is busy with applying it.
 */
const SHORT_WRITE_BYTES = 4 * 1024 * 1024;

function readAt(fd: number, position: number, bytes: Uint8Array): Uint8Array {
  const { length } = bytes;
  let done = 0;
  while (done < length) {
    const count = fs.readSync(fd, bytes, done, length - done, position + done);
    if (count === 0) break;
    done += count;
  }
  return bytes.subarray(0, done);
}

function nodeFile(fd: number): DiskFile {
  return {
    async write(bytes, position) {
      const isShort = bytes.length <= SHORT_WRITE_BYTES;
      for (let done = 0; done < bytes.length;) {
        const left = bytes.length - done;
        if (isShort) done += fs.writeSync(fd, bytes, done, left, position + done);
        else done += (await files.write(fd, bytes, done, left, position + done)).bytesWritten;
      }
    },
    readSync: (position, length) => readAt(fd, position, new Uint8Array(length)),
    truncate: (size) => files.ftruncate(fd, size),
    sync: () => files.fdatasync(fd),
    close: () => files.close(fd),
  };
}

// Node.js offers no file locks. LevelDB, which every node uses anyway, takes one from the kernel,
// so an empty LevelDB database serves as the lock. It ends with its process, even after kill -9. It
// also works between containers that share a volume, where process ids, start times and abstract
// sockets would mislead.
async function lock(path: string): Promise<() => Promise<void>> {
  const level = await openLevel(path).catch((error: unknown) => {
    const { code } = storeError(path, error);
    if (code === 'store-locked')
      throw new QedError(code, `${dirname(path)} is in use by this or another process`, {
        hint: 'Stop that process, or specify another directory with --path.',
        settings: ['path-in-use'],
        cause: error,
      });
    if (code !== 'store-corrupt') throw diskError(`lock ${path}`, error);
    throw new QedError('store-failed', `cannot lock ${path}: the lock files are corrupt`, {
      hint: 'Remove the lock files. They contain no data.',
      cause: error,
    });
  });
  return () => level.close();
}

/**
 * For entry points that applications call, possibly from several threads. `openLevel` cannot see
 * other threads, and LevelDB releases a kernel lock when it rejects one. Taking this lock first
 * means that only this one is released, while those on the data remain.
 */
export async function openGuarded<Opened extends { readonly close: () => Promise<void> }>(
  directory: string,
  open: () => Promise<Opened>,
): Promise<Opened> {
  await nodeDisk.makeDirectory(directory).catch((error: unknown) => {
    throw diskError(`create ${directory}`, error);
  });
  const unlock = await lock(join(directory, 'guard'));
  try {
    const opened = await open();
    return { ...opened, close: () => opened.close().finally(unlock) };
  } catch (error) {
    await unlock();
    throw error;
  }
}

/**
 * Turns a file system error into a `QedError` with the matching code. A `QedError` passes
 * unchanged.
 */
export function diskError(doing: string, cause: unknown): QedError {
  if (cause instanceof QedError) return cause;
  const { code, hint, settings } = storeError(doing, cause);
  return new QedError(code, `cannot ${doing}: ${String(cause)}`, { cause, hint, settings });
}

/** A missing file or a bad sector is damage to what is read, not a failure of the disk. */
export const isUnreadable = (error: unknown): boolean =>
  ['ENOENT', 'EIO'].some((code) => fieldOf(error, 'code') === code);
