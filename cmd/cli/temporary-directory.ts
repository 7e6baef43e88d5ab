// A private directory that is removed when the command ends, even by a signal.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { QedError, reasonOf } from '../../src/base/errors.ts';
import { type ProcessContext } from './process-context.ts';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

export function temporaryDirectory(prefix: string, context: ProcessContext): string {
  let path: string;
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
  context.defer(remove);

  function remove(): void {
    for (const signal of SIGNALS) process.off(signal, onSignal);
    process.off('exit', remove);
    rmSync(path, { recursive: true, force: true, maxRetries: 3 });
  }

  function onSignal(signal: NodeJS.Signals): void {
    // Another listener shuts down in order, which removes the directory.
    if (process.listenerCount(signal) > 1) return;
    remove();
    process.kill(process.pid, signal);
  }

  return path;
}
