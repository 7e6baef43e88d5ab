// Lets callers wait for the next change, like a condition variable.

/** A notification is not remembered: check the condition, and call `next` in the same turn. */
export interface Notifier {
  /** Wakes all waiters. Called for every applied record, so it must be cheap when nobody waits. */
  readonly notify: () => void;
  /** Resolves on `notify` or when the signal is aborted, whichever comes first. */
  readonly next: (signal?: AbortSignal) => Promise<void>;
  readonly hasWaiters: () => boolean;
}

export function createNotifier(): Notifier {
  const waiting = new Set<() => void>();
  return {
    notify: (): void => {
      for (const wake of waiting) wake();
    },
    hasWaiters: () => waiting.size > 0,
    next: (signal?: AbortSignal): Promise<void> => {
      return new Promise((resolve) => {
        const wake = (): void => {
          waiting.delete(wake);
          signal?.removeEventListener('abort', wake);
          resolve();
        };
        waiting.add(wake);
        signal?.addEventListener('abort', wake);
        if (signal?.aborted) wake();
      });
    },
  };
}
