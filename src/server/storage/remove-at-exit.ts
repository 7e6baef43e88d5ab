// Removes temporary files and directories when the process exits, or when a signal ends it.
import { rmSync } from 'node:fs';
import { constants } from 'node:os';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

const owned = new Set<string>();

/** Applies until `removeNow` is called for the path. */
export function removeAtExit(path: string): void {
  if (owned.size === 0) {
    for (const signal of SIGNALS) process.on(signal, onSignal);
    // Covers a closed pipe and a forced shutdown.
    process.on('exit', removeAll);
  }
  owned.add(path);
}

export function removeNow(path: string): void {
  rmSync(path, { recursive: true, force: true, maxRetries: 3 });
  owned.delete(path);
  if (owned.size > 0) return;
  for (const signal of SIGNALS) process.off(signal, onSignal);
  process.off('exit', removeAll);
}

function removeAll(): void {
  for (const path of owned) {
    try {
      removeNow(path);
    } catch (error) {
      // Windows cannot delete an open database, so that is left to the next process.
      if (process.platform !== 'win32') throw error;
    }
  }
}

function onSignal(signal: NodeJS.Signals): void {
  // Another listener shuts down in order, which removes the paths.
  if (process.listenerCount(signal) > 1) return;
  removeAll();
  // On Windows, a killed process exits with 1, which would mean that verification failed.
  if (process.platform === 'win32') process.exit(128 + constants.signals[signal]);
  else process.kill(process.pid, signal);
}
