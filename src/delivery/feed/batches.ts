// Delivers items in order, one bounded batch at a time, and then records how far delivery has got.

export const BATCH_ITEMS_MAX = 500;
/** The limit leaves room for a checkpoint in a request of 1 MB. A larger item is sent alone. */
export const BATCH_BYTES_MAX = 960_000;

export interface Receiver<Item> {
  readonly bytesOf: (item: Item) => number;
  /** Resolves once the receiver has accepted all items. */
  readonly deliver: (items: readonly Item[]) => Promise<void>;
}

export type SavePosition = (next: number) => Promise<void>;

export class Batches<Item> {
  readonly #receiver: Receiver<Item>;
  readonly #save: SavePosition | undefined;
  readonly #failure = new AbortController();
  #items: Item[] = [];
  #bytes = 0;
  /** Every match before this version was added. */
  #next = 0;
  #saved = 0;
  /** Stays rejected after a failure, so that nothing is delivered or saved beyond a gap. */
  #sending = Promise.resolve();
  #isQueued = false;

  constructor(receiver: Receiver<Item>, save?: SavePosition) {
    this.#receiver = receiver;
    this.#save = save;
  }

  /** Aborted if a delivery fails. `drain` then throws the error. */
  get failed(): AbortSignal {
    return this.#failure.signal;
  }

  async add(item: Item, next = this.#next): Promise<void> {
    await this.#sending;
    const size = this.#receiver.bytesOf(item);
    if (this.#items.length === BATCH_ITEMS_MAX || this.#bytes + size > BATCH_BYTES_MAX) await this.drain();
    this.#items.push(item);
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
    const items = this.#items;
    const next = this.#next;
    this.#items = [];
    this.#bytes = 0;
    this.#isQueued = false;
    if (items.length > 0) await this.#receiver.deliver(items);
    if (next > this.#saved) await this.#save?.(next);
    this.#saved = next;
  }
}
