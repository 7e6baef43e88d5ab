// Private directories in TMPDIR. They may hold payloads, which no erasure reaches there, so none
// may outlive its process: it is removed even on a signal, and after a kill by the next process.
import { existsSync, lstatSync, mkdirSync, mkdtempSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { QedError, reasonOf } from '../../core/base/errors.ts';
import { nodeDisk } from './disk.ts';
import { removeAtExit, removeNow } from './remove-at-exit.ts';

export interface TemporaryDirectory {
  readonly path: string;
  readonly remove: () => Promise<void>;
}

const PREFIX = 'qed-scratch-';
/** Created only under the lock, so a directory with content and a free lock has no owner. */
const CONTENT = 'data';

export async function createTemporaryDirectory(): Promise<TemporaryDirectory> {
  await removeAbandonedDirectories();
  let root: string | undefined;
  let unlock: (() => Promise<void>) | undefined;
  async function remove(): Promise<void> {
    await unlock?.();
    if (root !== undefined) removeNow(root);
  }
  try {
    root = mkdtempSync(join(tmpdir(), PREFIX));
    removeAtExit(root);
    unlock = await nodeDisk.lock(join(root, 'lock'));
    mkdirSync(join(root, CONTENT), { mode: 0o700 });
    return { path: join(root, CONTENT), remove };
  } catch (cause) {
    await remove();
    throw new QedError('store-failed', `cannot create a temporary directory: ${reasonOf(cause)}`, {
      hint: `Set ${process.platform === 'win32' ? 'TEMP' : 'TMPDIR'} to a writable directory.`,
      cause,
    });
  }
}

/** Removes what killed processes of this user have left. Never rejects. */
export async function removeAbandonedDirectories(): Promise<void> {
  const names = await readdir(tmpdir()).catch(() => []);
  for (const name of names.filter((one) => one.startsWith(PREFIX)))
    // Usually its lock is held.
    await removeIfAbandoned(join(tmpdir(), name)).catch(() => undefined);
}

async function removeIfAbandoned(root: string): Promise<void> {
  const stats = lstatSync(root);
  const isOurs = stats.isDirectory() && stats.uid === (process.geteuid?.() ?? stats.uid);
  if (!isOurs || !existsSync(join(root, CONTENT))) return;
  const unlock = await nodeDisk.lock(join(root, 'lock'));
  await unlock();
  removeNow(root);
}
