// Records false derived labels in a state directory. Only a payload shows them, and the log can
// erase it before the next run. A file is used because a store rejects all writes after a failure.
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeFileAtomicSync } from '../../src/base/atomic-file.ts';
import { sleep } from '../../src/base/sleep.ts';

const FILE = 'rejected.txt';
const RETRY_MS = 1_000;

export function writeRejection(directory: string, message: string): void {
  const path = join(directory, FILE);
  try {
    writeFileAtomicSync(path, `${message}\n`);
  } catch {
    // A full disk usually has room for an empty file.
    appendFileSync(path, '', { mode: 0o600 });
  }
}

/** Retries until the write succeeds, and once more after the signal aborts. */
export async function keepRejection(directory: string, message: string, signal: AbortSignal): Promise<void> {
  for (;;) {
    try {
      writeRejection(directory, message);
      return;
    } catch (error) {
      if (signal.aborted) throw error;
    }
    await sleep(RETRY_MS, signal);
  }
}

export function readRejection(directory: string | undefined): string | undefined {
  if (directory === undefined || !existsSync(join(directory, FILE))) return undefined;
  return readFileSync(join(directory, FILE), 'utf8').trim() || 'an event has false derived labels';
}
