// Releases resources in reverse order. Unlike those of AsyncDisposableStack, its methods are bound,
// and a step may be added while it closes.

export class Cleanup {
  readonly #steps: (() => unknown)[] = [];

  readonly defer = (step: () => unknown): void => void this.#steps.push(step);

  /** Runs each step once, even if an earlier one throws. */
  readonly close = async (): Promise<void> => {
    const step = this.#steps.pop();
    if (step) await Promise.resolve().then(step).finally(this.close);
  };
}
