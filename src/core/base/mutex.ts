// Runs asynchronous tasks one at a time, in submission order.

export class Mutex {
  #tail: Promise<void> = Promise.resolve();

  /** A task that fails rejects only its own promise; later tasks still run. */
  run<Result>(task: () => Result | Promise<Result>): Promise<Result> {
    const result = this.#tail.then(task);
    this.#tail = result.then(ignore, ignore);
    return result;
  }

  /** Resolves when all tasks submitted so far have settled. */
  idle(): Promise<void> {
    return this.#tail;
  }
}

const ignore = (): void => undefined;
