// A small in-memory file system mounted on a node's data directory, for disk-full faults. Requires
// root.
import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, statfsSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';

export interface FullDisk {
  /** Why the disk could not be mounted; undefined on success. */
  readonly missing: string | undefined;
  /** Consumes all free space. */
  readonly fill: () => Promise<void>;
  readonly free: () => void;
  readonly close: () => void;
}

const MEBIBYTES = 256;

export function openFullDisk(path: string): FullDisk {
  const filler = join(path, 'filler');
  const none = { fill: () => Promise.resolve(), free: () => undefined, close: () => undefined };
  if (process.platform !== 'linux' || process.getuid?.() !== 0)
    return { ...none, missing: 'a small disk can be mounted by root on Linux only' };
  try {
    mkdirSync(path, { recursive: true, mode: 0o700 });
    mount('mount', '-t', 'tmpfs', '-o', `size=${MEBIBYTES}m,mode=0700`, 'none', path);
  } catch (error) {
    return {
      ...none,
      missing: `a small disk cannot be mounted here (${String(error).split('\n')[0] ?? ''})`,
    };
  }
  return {
    missing: undefined,
    async fill() {
      const { bavail, bsize } = statfsSync(path);
      await tryWrite(filler, bavail * bsize);
    },
    free() {
      rmSync(filler, { force: true });
    },
    close() {
      mount('umount', '-l', path);
    },
  };
}

/** Asynchronous, to avoid blocking the workload in this process. */
async function tryWrite(path: string, bytes: number): Promise<void> {
  try {
    await appendFile(path, Buffer.alloc(bytes));
  } catch {
    // ENOSPC is expected.
  }
}

function mount(command: string, ...args: readonly string[]): void {
  execFileSync(command, args, { stdio: ['ignore', 'ignore', 'pipe'] });
}
