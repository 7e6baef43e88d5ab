// Lets callers wait for the next change, like a condition variable.

export type Notifier = ReturnType<typeof createNotifier>;

export function createNotifier() {
  const waiting = new Set<() => void>();
  return {
    /** Wakes all waiters. Called for every applied record, so it must be cheap without any. */
    notify: (): void => {
      for (const wake of waiting) wake();
    },
    /** Resolves on `notify` or when the signal is aborted, whichever comes first. */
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
