// Segment files in a directory.
import { QedError } from '../../../core/base/errors.ts';
import { fieldOf } from '../../../core/base/json.ts';
import { Lru } from '../../../core/base/lru.ts';
import { createPool, poolSize, startWorker } from '../../../core/base/workers.ts';
import { diskError, isUnreadable, type Disk, type DiskFile, type DiskReader } from '../disk.ts';
import { OPEN_FILES_MAX } from '../open-files.ts';
import { nodeCodec } from '../sealed/codec-node.ts';
import { type PayloadJob, type SegmentFiles } from './types.ts';

/** Separate, so that a flush never waits for a seal. Each thread outpaces the appends of a node. */
const pools: Omit<NonNullable<SegmentFiles['pools']>, 'read'> = {
  compress: createPool(poolSize(1), () => startWorker('compressing-thread', import.meta.url)),
  hash: createPool(poolSize(1), () => startWorker('hashing-thread', import.meta.url)),
};

const readPayloads = createPool<PayloadJob, Uint8Array>(poolSize(2), () =>
  startWorker('payload-thread', import.meta.url),
);

/** See `PayloadJob`. The threads serve all directories of this process. */
let generation = 0;

/**
 * Lets tests of the shipped program seal small logs. The variable changes the storage layout, so it
 * has a name that nobody sets by accident.
 */
function segmentLengthForTests(): number | undefined {
  const value = process.env['UNSAFE_QED_TEST_SEGMENT_LENGTH'];
  return value === undefined ? undefined : Number(value);
}

/** Delays closing until no read is in flight, because the descriptor could be reused. */
function sharedReader(reader: DiskReader): DiskReader {
  let users = 1;
  function release(): void {
    if (--users === 0) reader.close();
  }
  function read(position: number, length: number): Promise<Uint8Array> {
    users += 1;
    return reader.read(position, length).finally(release);
  }
  return { ...reader, read, close: release };
}

async function readRange(disk: Disk, path: string, position: number, length: number) {
  let reader: DiskReader | undefined;
  try {
    reader = disk.openReader(path);
    return await reader.read(position, length);
  } catch (error) {
    if (isUnreadable(error)) return undefined;
    throw diskError(`read ${path}`, error);
  } finally {
    reader?.close();
  }
}

/** The caller must have exclusive use of the directory, normally through the lock of the Store. */
export function diskFiles(disk: Disk, directory: string, openFilesMax = OPEN_FILES_MAX): SegmentFiles {
  generation += 1;
  const readers = new Lru<string, DiskReader>(openFilesMax, { dispose: (reader) => reader.close() });
  const pathOf = (name: string): string => `${directory}/${name}`;
  let isClosed = false;

  function readerOf(name: string): DiskReader {
    if (isClosed) throw new QedError('store-closed', `the segments in ${directory} are closed`);
    return readers.get(name, () => sharedReader(disk.openReader(pathOf(name))));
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
    ...nodeCodec,
    pools: {
      ...pools,
      read: (reads, bytes) => readPayloads({ directory, generation, ...reads }, bytes),
    },
    segmentLength: segmentLengthForTests(),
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
    exists(name) {
      // An open descriptor outlives the deletion of its file.
      readers.delete(name);
      try {
        readerOf(name);
        return true;
      } catch (error) {
        if (isUnreadable(error)) return fieldOf(error, 'code') !== 'ENOENT';
        throw diskError(`open ${pathOf(name)}`, error);
      }
    },
    readSync(name, position, length) {
      try {
        return readerOf(name).readSync(position, length);
      } catch (error) {
        if (isUnreadable(error)) return undefined;
        throw diskError(`read ${pathOf(name)}`, error);
      }
    },
    read: (name, position, length) => readRange(disk, pathOf(name), position, length),
    async readShared(name, position, length) {
      try {
        return await readerOf(name).read(position, length);
      } catch (error) {
        if (isUnreadable(error)) return undefined;
        throw diskError(`read ${pathOf(name)}`, error);
      }
    },
    write: (name, position, bytes) =>
      attempt('write', name, async () => {
        await modify(name, (file) => file.write(bytes, position));
        if (position === 0) await disk.syncDirectory(directory);
      }),
    truncate: (name, size) => attempt('truncate', name, () => modify(name, (file) => file.truncate(size))),
    remove: (name) =>
      attempt('remove', name, async () => {
        await disk.remove(pathOf(name)).catch((error: unknown) => {
          if (fieldOf(error, 'code') !== 'ENOENT') throw error;
        });
        // Until now a read could open it, and a descriptor keeps erased payloads on the disk.
        readers.delete(name);
        generation += 1;
        await disk.syncDirectory(directory);
      }),
    close() {
      isClosed = true;
      readers.clear();
    },
  };
}
