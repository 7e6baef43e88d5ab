// Segment files in a directory, with the WAL's checksum (CRC-32) and Brotli.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { brotliCompressSync, brotliDecompressSync, constants, crc32 } from 'node:zlib';
import { QedError } from '../../base/errors.ts';
import { fieldOf } from '../../base/json.ts';
import { Lru } from '../../base/lru.ts';
import { diskError, type Disk, type DiskFile, type DiskReader } from '../disk.ts';
import { type SegmentFiles } from './types.ts';

export const OPEN_FILES_MAX = 64;

/** Quality 1 makes audit events a fifth smaller, but takes almost twice the CPU time. */
const COMPRESSION = { params: { [constants.BROTLI_PARAM_QUALITY]: 0 } };
/** A typical block fits into one chunk, which avoids a copy. */
const DECOMPRESSION = { chunkSize: 20 * 1024 };

/** The caller must have exclusive use of the directory, normally through the lock of the Store. */
export function diskFiles(disk: Disk, directory: string): SegmentFiles {
  const readers = new Lru<string, DiskReader>(OPEN_FILES_MAX, { dispose: (reader) => reader.close() });
  const pathOf = (name: string): string => `${directory}/${name}`;
  let isClosed = false;

  function readerOf(name: string): DiskReader {
    if (isClosed) throw new QedError('store-closed', `the segments in ${directory} are closed`);
    return readers.get(name, () => disk.openReader(pathOf(name)));
  }

  async function attempt<Result>(verb: string, name: string, work: () => Promise<Result>): Promise<Result> {
    try {
      return await work();
    } catch (error) {
      throw diskError(`${verb} ${pathOf(name)}`, error);
    }
  }

  async function modify(name: string, change: (file: DiskFile) => Promise<void>): Promise<void> {
    const file = await disk.open(pathOf(name));
    try {
      await change(file);
      await file.sync();
    } finally {
      await file.close();
    }
  }

  return {
    list: () =>
      attempt('list', '', async () => {
        await disk.makeDirectory(directory);
        // A process crash may have interrupted a removal before its sync.
        await disk.syncDirectory(directory);
        try {
          return new Map((await disk.list(directory)).map((name) => [name, readerOf(name).size()]));
        } finally {
          readers.clear();
        }
      }),
    readSync(name, position, length) {
      try {
        return readerOf(name).readSync(position, length);
      } catch (error) {
        throw diskError(`read ${pathOf(name)}`, error);
      }
    },
    read: (name) => attempt('read', name, () => disk.read(pathOf(name))),
    append: (name, position, bytes) =>
      attempt('write', name, async () => {
        await modify(name, (file) => file.write(bytes, position));
        if (position === 0) await disk.syncDirectory(directory);
      }),
    truncate: (name, size) => attempt('truncate', name, () => modify(name, (file) => file.truncate(size))),
    remove: (name) =>
      attempt('remove', name, async () => {
        readers.delete(name);
        await disk.remove(pathOf(name)).catch((error: unknown) => {
          if (fieldOf(error, 'code') !== 'ENOENT') throw error;
        });
        await disk.syncDirectory(directory);
      }),
    close() {
      isClosed = true;
      readers.clear();
    },
    checksum: crc32,
    // Passing a block to the thread pool costs this thread as much as compressing it.
    compress: (bytes) => nextTurn().then(() => brotliCompressSync(bytes, COMPRESSION)),
    decompress: (bytes) => brotliDecompressSync(bytes, DECOMPRESSION),
  };
}
