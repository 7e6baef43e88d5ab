// Access to a directory in which another user can create symbolic links at any time. Node.js has
// neither openat nor flock, so both are built from the paths of open file descriptors.
import { existsSync } from 'node:fs';
import fs from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { QedError, hasCode } from '../../../core/base/errors.ts';
import { fieldOf } from '../../../core/base/json.ts';
import { nodeDisk } from '../../storage/disk.ts';

const { O_CREAT, O_NOFOLLOW, O_RDONLY, O_RDWR } = fs.constants;
/** Opens a file on Windows without sharing it. Node.js passes on this flag of libuv unnamed. */
const UV_FS_O_EXLOCK = 0x1000_0000;
const DESCRIPTORS = '/proc/self/fd';
/**
 * Whether open files have paths under /proc. Without such paths, a link that appears after the
 * check is followed.
 */
const hasDescriptorPaths = existsSync(DESCRIPTORS);

/** Locks held by this process, which the kernel would grant again. */
const held = new Set<string>();

/** Rejects a link in the last component. `name` is the path to report. */
export function openUnlinked(path: string, name: string, flags = O_RDONLY): Promise<fs.FileHandle> {
  return fs.open(path, flags | O_NOFOLLOW, 0o660).catch((error: unknown) => {
    if (fieldOf(error, 'code') !== 'ELOOP') throw error;
    throw new QedError('store-failed', `${name} is a symbolic link`, {
      hint: 'Find out who created the link, and remove the link.',
    });
  });
}

/** Calls `work` with a path for `target` that passes through no link below `root`. */
export function withSafePath<Result>(
  root: string,
  target: string,
  work: (path: string) => Promise<Result>,
): Promise<Result> {
  const parent = dirname(target);
  if (parent === root) return work(target);
  return withSafePath(root, parent, async (path) => {
    const directory = await openUnlinked(path, parent);
    return work(join(pathOf(directory, path), basename(target))).finally(() => directory.close());
  });
}

/** Resolves with the function that releases the lock, or undefined if the lock is held. */
export async function tryLock(path: string): Promise<(() => Promise<void>) | undefined> {
  if (process.platform === 'win32') return tryLockOnWindows(path);
  const key = join(await fs.realpath(dirname(path)), basename(path));
  if (held.has(key)) return undefined;
  held.add(key);
  let file: fs.FileHandle | undefined;
  const release = () => Promise.resolve(file?.close()).finally(() => held.delete(key));
  try {
    file = await openUnlinked(path, path, O_RDWR | O_CREAT);
    const unlock = await lockFile(pathOf(file, path));
    return () => unlock().finally(release);
  } catch (error) {
    await release();
    if (hasCode(error, 'store-locked')) return undefined;
    throw error;
  }
}

/** `lockFile` cannot work there: links need a privilege, and an open database cannot be deleted. */
async function tryLockOnWindows(path: string): Promise<(() => Promise<void>) | undefined> {
  try {
    const file = await fs.open(path, O_RDWR | O_CREAT | UV_FS_O_EXLOCK);
    return () => file.close();
  } catch (error) {
    if (fieldOf(error, 'code') === 'EBUSY') return undefined;
    throw error;
  }
}

/**
 * The lock is a LevelDB database, which overwrites the targets of links among its files. It is
 * therefore private, and shares only the file that it locks and never writes.
 */
async function lockFile(path: string): Promise<() => Promise<void>> {
  // A container with a read-only root file system still has /dev/shm.
  const database = await fs
    .mkdtemp(join(tmpdir(), 'qed-lock-'))
    .catch(() => fs.mkdtemp('/dev/shm/qed-lock-'));
  try {
    await fs.symlink(path, join(database, 'LOCK'));
    return await nodeDisk.lock(database);
  } finally {
    await fs.rm(database, { recursive: true, force: true });
  }
}

function pathOf({ fd }: fs.FileHandle, path: string): string {
  return hasDescriptorPaths ? `${DESCRIPTORS}/${fd}` : path;
}
