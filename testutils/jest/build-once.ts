// Lets the workers of a test run share a directory that is expensive to build.
import { existsSync, mkdtempSync, readlinkSync, renameSync, symlinkSync, unlinkSync } from 'node:fs';

const POLL_MS = 50;

/**
 * Blocks until `target` exists. One process builds while the others wait, and if it fails or dies,
 * another takes over. The lock only saves work: each builder fills its own directory and renames
 * it, so two at once do no harm.
 */
export function buildOnce(target: string, build: (directory: string) => void): void {
  const lock = `${target}.lock`;
  while (!existsSync(target)) {
    if (tryLock(lock)) {
      try {
        if (!existsSync(target)) buildAndRename(target, build);
      } finally {
        unlock(lock);
      }
    } else if (isOwnerAlive(lock)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, POLL_MS);
    else unlock(lock);
  }
}

function buildAndRename(target: string, build: (directory: string) => void): void {
  const directory = mkdtempSync(`${target}-`);
  build(directory);
  succeeds(() => renameSync(directory, target), ['ENOTEMPTY', 'EEXIST']);
}

/** The lock is a symbolic link to the process ID, because a link gets its content atomically. */
const tryLock = (lock: string): boolean => succeeds(() => symlinkSync(String(process.pid), lock), ['EEXIST']);

const unlock = (lock: string): boolean => succeeds(() => unlinkSync(lock), ['ENOENT']);

const isOwnerAlive = (lock: string): boolean =>
  succeeds(() => process.kill(Number(readlinkSync(lock)), 0), ['ENOENT', 'ESRCH']);

function succeeds(call: () => unknown, expectedCodes: readonly string[]): boolean {
  try {
    call();
    return true;
  } catch (error) {
    if (expectedCodes.includes((error as NodeJS.ErrnoException).code ?? '')) return false;
    throw error;
  }
}
