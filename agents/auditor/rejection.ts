// Records false derived labels in a state directory. Only a payload shows them, and the log can
// erase it before the next run. A file is used because a store rejects all writes after a failure.
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeFileAtomicSync } from '../../src/core/base/atomic-file.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { sleep } from '../../src/core/base/sleep.ts';

const FILE = 'rejected.txt';
const RETRY_MS = 1_000;

export function openRejection(directory: string | undefined) {
  const path = directory === undefined ? undefined : join(directory, FILE);
  const closing = new AbortController();
  let writing: Promise<void> | undefined;
  return {
    earlier: path === undefined ? undefined : read(path),
    keep(message: string): void {
      if (path !== undefined) writing ??= writeWithRetry(path, message, closing.signal);
    },
    close: async (): Promise<void> => {
      closing.abort();
      await writing;
    },
  };
}

function write(path: string, message: string): void {
  try {
    writeFileAtomicSync(path, `${message}\n`);
  } catch {
    // A full disk usually has room for an empty file.
    appendFileSync(path, '', { mode: 0o600 });
  }
}

/** Retries until the write succeeds, and once more after the signal aborts. */
async function writeWithRetry(path: string, message: string, signal: AbortSignal): Promise<void> {
  for (;;) {
    try {
      write(path, message);
      return;
    } catch (cause) {
      if (signal.aborted)
        throw new QedError('store-failed', `cannot write ${path}: ${reasonOf(cause)}`, { cause });
    }
    await sleep(RETRY_MS, signal);
  }
}

function read(path: string): string | undefined {
  if (!existsSync(path)) return undefined;
  return readFileSync(path, 'utf8').trim() || 'an event has false derived labels';
}
