// Linearizable reads. Calls from one event loop turn share one etcd request, which is retried while
// callers are still waiting.
import { type Clock } from '../../base/clock.ts';
import { QedError, hasCode } from '../../base/errors.ts';
import { sleep } from '../../base/sleep.ts';

const RETRY_MS = 100;

/** Does not retry unless a signal is given. */
export function coalesceReads(
  clock: Clock,
  send: () => Promise<number>,
): (signal?: AbortSignal) => Promise<number> {
  let next: Promise<number> | undefined;

  function share(): Promise<number> {
    next ??= new Promise<void>((resolve) => clock.soon(resolve)).then(() => {
      next = undefined;
      return send();
    });
    return next;
  }

  async function repeat(signal: AbortSignal | undefined): Promise<number> {
    for (;;) {
      try {
        return await share();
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
