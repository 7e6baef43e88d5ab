// Limits the concurrency and the duration of file system operations that may hang.
import { type Clock } from '../../../core/base/clock.ts';
import { QedError } from '../../../core/base/errors.ts';

export interface IoLimitOptions {
  readonly concurrency: number;
  /** Limits an operation, and separately its wait, which bounds the queue while all slots hang. */
  readonly timeoutMs: number;
  readonly clock: Clock;
}

export type IoLimit = <Result>(description: string, operation: () => Promise<Result>) => Promise<Result>;

/**
 * A system call cannot be cancelled, so an operation that times out keeps its slot and may still
 * take effect. One that times out in the queue never starts.
 */
export function createIoLimit({ concurrency, timeoutMs, clock }: IoLimitOptions): IoLimit {
  const queue = new Set<() => Promise<void>>();
  let workers = 0;

  async function drain(): Promise<void> {
    workers += 1;
    for (const task of queue) {
      queue.delete(task);
      await task();
    }
    workers -= 1;
  }

  return (description, operation) =>
    new Promise((resolve, reject) => {
      const cancelWait = clock.after(timeoutMs, timeOut);
      function task(): Promise<void> {
        cancelWait();
        const cancelTimeout = clock.after(timeoutMs, timeOut);
        return Promise.resolve().then(operation).then(resolve, reject).finally(cancelTimeout);
      }
      function timeOut(): void {
        queue.delete(task);
        reject(
          new QedError('store-stalled', `cannot ${description}: timed out after ${timeoutMs / 1000} s`, {
            hint: 'Check the volume or the file server.',
          }),
        );
      }
      queue.add(task);
      if (workers < concurrency) void drain();
    });
}
