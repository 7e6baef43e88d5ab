// Keeps a full disk from blocking deletion. LevelDB needs free space to open and to delete, so a
// node or gateway that filled its disk could never be emptied. They therefore stop accepting events
// early, and hold a reserve file that they delete when another program fills the disk.
import { randomBytes } from 'node:crypto';
import { statfsSync, statSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

export interface DiskSpace {
  readonly free: number;
  readonly total: number;
}

/** Keeps enough space to open a database and to delete from it. */
export interface DiskReserve {
  /** The size of the reserve file, and of the free space that new events must leave. */
  readonly bytes: number;
  readonly space: () => DiskSpace;
  /** Deletes the reserve file. Resolves with true if there is then room to reopen a database. */
  readonly release: () => Promise<boolean>;
  /** Bytes that new events may use. */
  readonly available: () => number;
  /** Deletes the reserve file if space is low, and recreates it when there is enough. */
  readonly adjust: () => Promise<void>;
}

/** Enough to recover the write-ahead log and run one compaction. */
const RESERVE_BYTES = 64 * 1024 * 1024;
const BLOCK_BYTES = 1024 * 1024;

export async function openDiskReserve(
  directory: string,
  space: (directory: string) => DiskSpace = diskSpace,
  bytesMax = RESERVE_BYTES,
): Promise<DiskReserve> {
  const path = join(directory, 'reserve');
  const blocks = Math.ceil(Math.min(bytesMax, space(directory).total / 4) / BLOCK_BYTES);
  const bytes = blocks * BLOCK_BYTES;
  // Some file systems report no size.
  const available = (): number => (bytes === 0 ? Infinity : space(directory).free - bytes);
  const remove = (): Promise<void> => rm(path, { force: true });
  // Random, so that a compressing file system allocates it.
  const write = (count: number): Promise<void> =>
    writeFile(path, new Array<Uint8Array>(count).fill(randomBytes(BLOCK_BYTES)), { mode: 0o600 });
  if (available() < 0) await remove();
  return {
    bytes,
    space: () => space(directory),
    async release() {
      await remove();
      if (available() < -bytes / 2) return false;
      // The free space does not show a quota.
      const [probe] = await Promise.allSettled([write(Math.ceil(blocks / 4))]);
      await remove();
      return probe.status === 'fulfilled';
    },
    available,
    async adjust() {
      if (available() < -bytes / 2) await remove();
      else if (available() > 2 * bytes && statSync(path, { throwIfNoEntry: false })?.size !== bytes) {
        // A failure is retried next time.
        await write(blocks).catch(remove);
      }
    },
  };
}

export function diskSpace(directory: string): DiskSpace {
  const { bavail, blocks, bsize } = statfsSync(directory);
  return { free: bavail * bsize, total: blocks * bsize };
}
