// A private directory that is created on demand, and removed even if a signal ends the command.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { QedError, reasonOf } from '../../src/base/errors.ts';

export interface TemporaryDirectory {
  readonly create: () => string;
  readonly remove: () => void;
}

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

export function temporaryDirectory(prefix: string): TemporaryDirectory {
  let path: string | undefined;

  function create(): string {
    if (path !== undefined) return path;
    try {
      path = mkdtempSync(join(tmpdir(), prefix));
    } catch (cause) {
      throw new QedError('store-failed', `cannot create a temporary directory: ${reasonOf(cause)}`, {
        hint: 'Set TMPDIR to a writable directory.',
        cause,
      });
    }
    for (const signal of SIGNALS) process.on(signal, onSignal);
    // Covers a closed pipe and a forced shutdown.
    process.on('exit', remove);
    return path;
  }

  function remove(): void {
    for (const signal of SIGNALS) process.off(signal, onSignal);
    process.off('exit', remove);
    if (path !== undefined) rmSync(path, { recursive: true, force: true, maxRetries: 3 });
  }

  function onSignal(signal: NodeJS.Signals): void {
    // Another listener shuts down in order, which removes the directory.
    if (process.listenerCount(signal) > 1) return;
    remove();
    process.kill(process.pid, signal);
  }

  return { create, remove };
}
