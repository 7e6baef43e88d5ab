// Replaces a file atomically and durably: write a temporary file, fsync it, rename it, and fsync
// the directory. After a crash, the file has either its old or its new content.
import { randomBytes, randomInt } from 'node:crypto';
import {
  closeSync,
  existsSync,
  fsyncSync,
  lstatSync,
  openSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { open, rename, rm, writeFile, type FileHandle } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { QedError } from './errors.ts';
import { fieldOf } from './json.ts';

type Content = string | Uint8Array;

/** Windows cannot fsync a directory. */
const canSyncDirectory = (): boolean => process.platform !== 'win32';
/** Matches the names that `temporaryPath` returns. */
const TEMPORARY = /^(.+)\.[0-9a-f]{8}\.new$/;
const LOCK_RETRY_MS = 20;
/**
 * Age at which a lock is stale. A lock covers only one write, so the owner of an older lock was
 * killed or is suspended.
 */
const LOCK_STALE_MS = 10_000;
const RENAME_ATTEMPTS = 40;
const RENAME_RETRY_MS = 50;

export async function writeFileAtomic(path: string, content: Content): Promise<void> {
  const temporary = temporaryPath(path);
  try {
    await writeFile(temporary, content, { mode: 0o600, flush: true });
    await renameDurably(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
}

/** The last step of an atomic write, for callers that write and fsync the file themselves. */
export async function renameDurably(from: string, to: string): Promise<void> {
  await renameWithRetries(from, to);
  await syncDirectory(dirname(to));
}

export function writeFileAtomicSync(path: string, content: Content, mode = 0o600): void {
  replaceSync(path, (temporary) => writeFileSync(temporary, content, { mode, flush: true }));
}

function replaceSync(path: string, write: (temporary: string) => void): void {
  const temporary = temporaryPath(path);
  try {
    write(temporary);
    renameWithRetriesSync(temporary, path);
  } catch (error) {
    rmSync(temporary, { force: true });
    throw error;
  }
  syncDirectorySync(dirname(path));
}

/**
 * Replaces a file with what `edit` derives from it, one process at a time. The temporary file is
 * the lock, so a suspended process whose lock was taken over cannot rename it, and throws.
 */
export function editFileAtomicSync(given: string, edit: () => Content): void {
  // Renaming over a symbolic link would detach this process from the others.
  const path = existsSync(given) ? realpathSync(given) : given;
  replaceSync(path, (temporary) => {
    while (!tryLock(path, temporary)) sleepSync(randomInt(1, LOCK_RETRY_MS));
    writeFileSync(temporary, edit(), { flag: 'r+', flush: true });
  });
}

function tryLock(path: string, temporary: string): boolean {
  // Only the second check for other writers is needed for safety. The first keeps waiting processes
  // from blocking each other.
  if (hasOtherWriter(path, temporary)) return false;
  writeFileSync(temporary, '', { mode: 0o600, flag: 'wx' });
  if (!hasOtherWriter(path, temporary)) return true;
  rmSync(temporary, { force: true });
  return false;
}

/** True if another writer has a temporary file for `path`. Also removes stale temporary files. */
function hasOtherWriter(path: string, own: string): boolean {
  return readdirSync(dirname(path)).some((name) => {
    if (name === basename(own) || TEMPORARY.exec(name)?.[1] !== basename(path)) return false;
    const other = join(dirname(path), name);
    const stat = lstatSync(other, { throwIfNoEntry: false });
    if (stat && Math.abs(Date.now() - stat.mtimeMs) > LOCK_STALE_MS) rmSync(other, { force: true });
    return true;
  });
}

/** Windows cannot replace a file while another command or a virus scanner has it open. */
function isInUse(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException;
  return process.platform === 'win32' && (code === 'EPERM' || code === 'EBUSY');
}

async function renameWithRetries(from: string, to: string): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await rename(from, to);
      return;
    } catch (error) {
      if (!isInUse(error) || attempt === RENAME_ATTEMPTS) throw error;
    }
    await sleep(RENAME_RETRY_MS);
  }
}

function renameWithRetriesSync(from: string, to: string): void {
  for (let attempt = 1; ; attempt++) {
    try {
      renameSync(from, to);
      return;
    } catch (error) {
      if (!isInUse(error) || attempt === RENAME_ATTEMPTS) throw error;
    }
    sleepSync(RENAME_RETRY_MS);
  }
}

function sleepSync(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

function syncDirectorySync(path: string): void {
  if (!canSyncDirectory()) return;
  const directory = openSync(path, 'r');
  try {
    fsyncSync(directory);
  } finally {
    closeSync(directory);
  }
}

/** Makes the creation, renaming and removal of the directory's files durable. */
export async function syncDirectory(path: string): Promise<void> {
  if (!canSyncDirectory()) return;
  const directory = await open(path, 'r');
  try {
    await directory.sync();
  } catch (cause) {
    // Yarn replaces Node's file handles with its own. A directory is the first thing to be synced.
    if (fieldOf(cause, 'message') !== 'Method not implemented.') throw cause;
    throw new QedError(
      'store-failed',
      `cannot write ${path} durably: Yarn's Plug'n'Play linker does not support fsync`,
      { hint: 'Run: yarn config set nodeLinker node-modules && yarn install', cause },
    );
  } finally {
    await directory.close();
  }
}

/** A random temporary name, because several processes may replace the same file concurrently. */
export function temporaryPath(path: string): string {
  return `${path}.${randomBytes(4).toString('hex')}.new`;
}

/** Avoids `writeFile`, which yields to the event loop after every 512 KiB. */
export async function writeAll(file: FileHandle, bytes: Uint8Array): Promise<void> {
  for (let at = 0; at < bytes.length;) at += (await file.write(bytes, at)).bytesWritten;
}
