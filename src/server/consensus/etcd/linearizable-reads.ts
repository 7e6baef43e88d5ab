// Retries a linearizable read while its caller waits. runtime/read/read-barrier.ts batches
// requests.
import { type Clock } from '../../../core/base/clock.ts';
import { QedError, hasCode } from '../../../core/base/errors.ts';
import { sleep } from '../../../core/base/sleep.ts';

const RETRY_MS = 100;

/** Does not retry unless a signal is given. */
export function retryReads(
  clock: Clock,
  send: () => Promise<number>,
): (signal?: AbortSignal) => Promise<number> {
  async function repeat(signal: AbortSignal | undefined): Promise<number> {
    for (;;) {
      try {
        return await send();
      } catch (error) {
        if (!hasCode(error, 'unreachable')) throw error;
        if (!signal || signal.aborted) throw unconfirmed(error);
      }
      await sleep(RETRY_MS, undefined, clock);
    }
  }

  return (signal) =>
    new Promise((resolve, reject) => {
      const giveUp = (): void => reject(unconfirmed(signal?.reason));
      signal?.addEventListener('abort', giveUp);
      if (signal?.aborted) giveUp();
      repeat(signal)
        .then(resolve, reject)
        .finally(() => signal?.removeEventListener('abort', giveUp));
    });
}

function unconfirmed(cause: unknown): QedError {
  return new QedError('no-leader', 'etcd did not confirm the read in time', { cause });
}
