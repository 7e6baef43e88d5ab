// Delivers lines in order, one bounded batch at a time, and then records how far delivery has got.

const BATCH_LINES_MAX = 500;
/** A longer line is sent alone. */
const BATCH_BYTES_MAX = 1_000_000;

/** Resolves once the receiver has accepted all lines. */
export type Deliver = (lines: readonly string[]) => Promise<void>;
export type SavePosition = (next: number) => Promise<void>;

export class Batches {
  readonly #deliver: Deliver;
  readonly #save: SavePosition | undefined;
  readonly #failure = new AbortController();
  #lines: string[] = [];
  #bytes = 0;
  /** Every match before this version was added. */
  #next = 0;
  #saved = 0;
  /** Stays rejected after a failure, so that nothing is delivered or saved beyond a gap. */
  #sending = Promise.resolve();
  #isQueued = false;

  constructor(deliver: Deliver, save?: SavePosition) {
    this.#deliver = deliver;
    this.#save = save;
  }

  /** Aborted if a delivery fails. `drain` then throws the error. */
  get failed(): AbortSignal {
    return this.#failure.signal;
  }

  async add(line: string, next = this.#next): Promise<void> {
    await this.#sending;
    const size = Buffer.byteLength(line) + 1;
    if (this.#lines.length === BATCH_LINES_MAX || this.#bytes + size > BATCH_BYTES_MAX) await this.drain();
    this.#lines.push(line);
    this.#bytes += size;
    this.#next = next;
  }

  /** Sends the partial batch in the background. */
  flush(next = this.#next): void {
    this.#next = Math.max(this.#next, next);
    if (this.#isQueued) return;
    this.#isQueued = true;
    this.#sending = this.#sending.then(() => this.#send());
    this.#sending.catch(() => this.#failure.abort());
  }

  drain(): Promise<void> {
    this.flush();
    return this.#sending;
  }

  async #send(): Promise<void> {
    const [lines, next] = [this.#lines, this.#next];
    this.#lines = [];
    this.#bytes = 0;
    this.#isQueued = false;
    if (lines.length > 0) await this.#deliver(lines);
    if (next > this.#saved) await this.#save?.(next);
    this.#saved = next;
  }
}
