// Replaces a running instance with a new one. LevelDB and the WAL accept no write after a failed
// one, so a node recovers from a full disk on the same path as from a crash, but in its process.
// A sole writer that has lost its archive takes that path too, and then waits as after a start.
import { backoffMs } from '../../core/base/retry.ts';
import { sleep } from '../../core/base/sleep.ts';

interface Closable {
  readonly close: (graceMs?: number) => Promise<void>;
}

export interface Reopenable<Instance> extends Closable {
  /** The previous instance until the next one is open. */
  readonly current: () => Instance;
  /** Retries until it succeeds. Does nothing during a reopen or after `close`. */
  readonly reopen: () => void;
}

const GRACE_MS = 1_000;
const BACKOFF = { initialMs: 500, maxMs: 10_000 };

export function reopenable<Instance extends Closable>(
  first: Instance,
  open: (signal: AbortSignal) => Promise<Instance>,
  onFailure: (error: unknown) => void,
): Reopenable<Instance> {
  const stop = new AbortController();
  let current = first;
  let isOpen = true;
  let reopening: Promise<void> | undefined;

  async function replace(): Promise<void> {
    isOpen = false;
    await current.close(GRACE_MS).catch(onFailure);
    for (let attempt = 0; !stop.signal.aborted; attempt++) {
      try {
        current = await open(stop.signal);
        isOpen = true;
        return;
      } catch (error) {
        // A sole writer that waits for its archive rejects with the reason of the stop.
        if (error !== stop.signal.reason) onFailure(error);
        await sleep(backoffMs(attempt, BACKOFF), stop.signal);
      }
    }
  }

  return {
    current: () => current,
    reopen() {
      if (isOpen && !stop.signal.aborted) reopening = replace();
    },
    async close(graceMs) {
      stop.abort();
      if (!isOpen) await reopening;
      if (isOpen) await current.close(graceMs);
    },
  };
}
