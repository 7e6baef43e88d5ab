// Abortable sleep and periodic loops. Browser-safe.
import type { Clock } from './clock.ts';
import { startTimer } from './timer.ts';

/** Resolves after `ms`, or as soon as `signal` is aborted. Never rejects. */
export function sleep(ms: number, signal?: AbortSignal, clock?: Pick<Clock, 'after'>): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const wake = (): void => {
      cancel();
      signal?.removeEventListener('abort', wake);
      resolve();
    };
    const cancel = clock ? clock.after(ms, wake) : startTimer(ms, wake);
    signal?.addEventListener('abort', wake);
  });
}

/** Resolves with false if the condition does not hold within the timeout. */
export async function pollUntil(condition: () => boolean, timeoutMs: number, everyMs = 50): Promise<boolean> {
  const end = performance.now() + timeoutMs;
  while (!condition()) {
    if (performance.now() >= end) return false;
    await sleep(everyMs);
  }
  return true;
}

/** Repeats `work` until the returned function is called, which awaits the run in progress. */
export function repeat(everyMs: number, work: (signal: AbortSignal) => Promise<void>): () => Promise<void> {
  const stop = new AbortController();
  async function run(): Promise<void> {
    while (!stop.signal.aborted) {
      await work(stop.signal);
      await sleep(everyMs, stop.signal);
    }
  }
  const running = run();
  return async () => {
    stop.abort();
    await running;
  };
}
