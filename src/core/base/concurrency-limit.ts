// Runs asynchronous tasks with bounded concurrency.

export function createConcurrencyLimiter(concurrency: number) {
  const inFlight = new Set<Promise<void>>();
  let failure: { readonly error: unknown } | undefined;

  function begin(work: () => Promise<unknown>): void {
    const done = work()
      .catch((error: unknown) => (failure ??= { error }))
      .then(() => void inFlight.delete(done));
    inFlight.add(done);
  }

  async function check(): Promise<void> {
    if (!failure) return;
    await Promise.all(inFlight);
    throw failure.error;
  }

  return {
    /** Starts a task and resolves when a slot is free. Rejects once any task has failed. */
    run: async (work: () => Promise<unknown>) => {
      await check();
      begin(work);
      if (inFlight.size >= concurrency) await Promise.race(inFlight);
      await check();
    },
    /** Resolves when all tasks have finished. */
    end: async () => {
      await Promise.all(inFlight);
      await check();
    },
  };
}

/** Runs at most `size()` tasks at a time. The others wait in order. */
export function createSemaphore(size: () => number) {
  const waiting: (() => void)[] = [];
  let running = 0;
  async function run<Result>(task: () => Promise<Result>): Promise<Result> {
    if (running < size()) running += 1;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    try {
      return await task();
    } finally {
      const next = waiting.shift();
      if (next) next();
      else running -= 1;
    }
  }
  return { run, waiting: () => waiting.length };
}
