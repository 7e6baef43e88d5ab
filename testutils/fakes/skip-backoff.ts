// A client clock that skips the waits between retries, so that a deadline expires without delay.
import { sleep } from '../../src/core/base/sleep.ts';

export function skipBackoff(now: () => number = Date.now) {
  let skippedMs = 0;
  return {
    now: (): number => now() + skippedMs,
    async sleep(milliseconds: number, signal?: AbortSignal): Promise<void> {
      // A wait that can be aborted is the timeout of a request in flight.
      if (signal) await sleep(milliseconds, signal);
      else skippedMs += milliseconds;
    },
  };
}
