// Private directories in TMPDIR. They may hold payloads, which no erasure reaches there, so none
// may outlive its process: it is removed even on a signal, and after a kill by the next process.
import { existsSync, lstatSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { QedError, reasonOf } from '../base/errors.ts';
import { nodeDisk } from './disk.ts';

export interface TemporaryDirectory {
  readonly path: string;
  readonly remove: () => Promise<void>;
}

const PREFIX = 'qed-scratch-';
/** Created only under the lock, so a directory with content and a free lock has no owner. */
const CONTENT = 'data';
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

const owned = new Set<string>();

export async function createTemporaryDirectory(): Promise<TemporaryDirectory> {
  await removeAbandonedDirectories();
  let root: string | undefined;
  let unlock: (() => Promise<void>) | undefined;
  async function remove(): Promise<void> {
    await unlock?.();
    if (root !== undefined) disown(root);
  }
  try {
    root = mkdtempSync(join(tmpdir(), PREFIX));
    own(root);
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
  removeTree(root);
}

function removeTree(root: string): void {
  rmSync(root, { recursive: true, force: true, maxRetries: 3 });
}

function own(root: string): void {
  if (owned.size === 0) {
    for (const signal of SIGNALS) process.on(signal, onSignal);
    // Covers a closed pipe and a forced shutdown.
    process.on('exit', disownAll);
  }
  owned.add(root);
}

function disown(root: string): void {
  removeTree(root);
  owned.delete(root);
  if (owned.size > 0) return;
  for (const signal of SIGNALS) process.off(signal, onSignal);
  process.off('exit', disownAll);
}

function disownAll(): void {
  for (const root of owned) {
    try {
      disown(root);
    } catch (error) {
      // Windows cannot delete an open database, so that is left to the next process.
      if (process.platform !== 'win32') throw error;
    }
  }
}

function onSignal(signal: NodeJS.Signals): void {
  // Another listener shuts down in order, which removes the directories.
  if (process.listenerCount(signal) > 1) return;
  disownAll();
  // On Windows, a killed process exits with 1, which would mean that verification failed.
  if (process.platform === 'win32') process.exit(128 + constants.signals[signal]);
  else process.kill(process.pid, signal);
}
