// Keeps a full disk from blocking delivery. LevelDB needs free space to open and to delete, so a
// spool that filled its disk could never be emptied. The gateway therefore stops accepting events
// early, and holds a reserve file that it deletes when another program fills the disk.
import { randomBytes } from 'node:crypto';
import { statfsSync, statSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

export interface DiskSpace {
  readonly free: number;
  readonly total: number;
}

export interface DiskReserve {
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
): Promise<DiskReserve> {
  const path = join(directory, 'reserve');
  const blocks = Math.ceil(Math.min(RESERVE_BYTES, space(directory).total / 4) / BLOCK_BYTES);
  const bytes = blocks * BLOCK_BYTES;
  // Some file systems report no size.
  const available = (): number => (bytes === 0 ? Infinity : space(directory).free - bytes);
  const remove = (): Promise<void> => rm(path, { force: true });
  if (available() < 0) await remove();
  return {
    available,
    async adjust() {
      if (available() < -bytes / 2) await remove();
      else if (available() > 2 * bytes && statSync(path, { throwIfNoEntry: false })?.size !== bytes) {
        // Random, so that a compressing file system allocates it. A failure is retried next time.
        const content = new Array<Uint8Array>(blocks).fill(randomBytes(BLOCK_BYTES));
        await writeFile(path, content, { mode: 0o600 }).catch(remove);
      }
    },
  };
}

function diskSpace(directory: string): DiskSpace {
  const { bavail, blocks, bsize } = statfsSync(directory);
  return { free: bavail * bsize, total: blocks * bsize };
}
