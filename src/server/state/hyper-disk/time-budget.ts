// Limits background work to a fraction of the main thread's time. A fixed time slice would starve
// it while batches are large.
/** Maximum time slice, even after an idle period. */
const PAUSE_MS = 50;

export class TimeBudget {
  readonly #part: number;
  /** End of the last time slice. */
  #endedAt = performance.now();
  #until = 0;

  /** The work gets 1/`part` of the time. */
  constructor(part: number) {
    this.#part = part;
  }

  /** Starts a time slice. */
  begin(): void {
    const now = performance.now();
    this.#until = now + Math.min(PAUSE_MS, (now - this.#endedAt) / (this.#part - 1));
  }

  /** Call after each unit of work. If the slice has expired, ends it and returns true. */
  end(): boolean {
    const now = performance.now();
    if (now < this.#until) return false;
    this.#endedAt = now;
    return true;
  }
}
