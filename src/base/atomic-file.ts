// Replaces a file atomically and durably: write a temporary file, fsync it, rename it, and fsync
// the directory. After a crash, the file has either its old or its new content.
import { randomBytes } from 'node:crypto';
import { closeSync, fsyncSync, openSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { open, rename, rm, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';

type Content = string | Uint8Array;

/** Windows cannot fsync a directory. */
const CAN_SYNC_DIRECTORY = process.platform !== 'win32';
/** Matches the names that `temporaryPath` returns. */
const TEMPORARY = /^(.+)\.[0-9a-f]{8}\.new$/;

export async function writeFileAtomic(path: string, content: Content, mode = 0o600): Promise<void> {
  const temporary = temporaryPath(path);
  try {
    await writeFile(temporary, content, { mode, flush: true });
    await renameDurably(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
}

/** The last step of an atomic write, for callers that write and fsync the file themselves. */
export async function renameDurably(from: string, to: string): Promise<void> {
  await rename(from, to);
  await syncDirectory(dirname(to));
}

export function writeFileAtomicSync(path: string, content: Content, mode = 0o600): void {
  const temporary = temporaryPath(path);
  try {
    writeFileSync(temporary, content, { mode, flush: true });
    renameSync(temporary, path);
  } catch (error) {
    rmSync(temporary, { force: true });
    throw error;
  }
  syncDirectorySync(dirname(path));
}

/**
 * Replaces a file with what `edit` derives from it. Of two overlapping calls at least one throws,
 * however long a process is suspended: each creates its temporary file, and removes those of the
 * other calls before it reads.
 */
export function editFileAtomicSync(path: string, edit: () => Content): void {
  const [temporary, directory] = [temporaryPath(path), dirname(path)];
  try {
    writeFileSync(temporary, '', { mode: 0o600, flag: 'wx' });
    for (const name of readdirSync(directory))
      if (name !== basename(temporary) && TEMPORARY.exec(name)?.[1] === basename(path))
        rmSync(join(directory, name), { force: true });
    writeFileSync(temporary, edit(), { flag: 'r+', flush: true });
    renameSync(temporary, path);
  } catch (error) {
    rmSync(temporary, { force: true });
    throw error;
  }
  syncDirectorySync(directory);
}

function syncDirectorySync(path: string): void {
  if (!CAN_SYNC_DIRECTORY) return;
  const directory = openSync(path, 'r');
  try {
    fsyncSync(directory);
  } finally {
    closeSync(directory);
  }
}

/** Makes the creation, renaming and removal of the directory's files durable. */
export async function syncDirectory(path: string): Promise<void> {
  if (!CAN_SYNC_DIRECTORY) return;
  const directory = await open(path, 'r');
  await directory.sync().finally(() => directory.close());
}

/** Unique, because several processes may replace the same file concurrently. */
function temporaryPath(path: string): string {
  return `${path}.${randomBytes(4).toString('hex')}.new`;
}
