// Divides the memory for batches. Each lane has its own, so destinations that keep their batches
// for long take nothing from those that respond at once. No customer can fill a lane.

/**
 * Feeds whose destinations behave alike. A stream is `untried` until its first response. A feed is
 * `slow` from a late response or a refusal until a timely success.
 */
export type Lane = 'untried' | 'prompt' | 'bucket' | 'slow';

export interface Limits {
  /** The number of events in one request. */
  readonly requestEvents: number;
  /** Separate reads end at multiples of this number, so that feeds near each other merge. */
  readonly pageVersions: number;
  readonly catchUpReads: number;
  /** The size of one batch, and of all that one customer has in a lane. */
  readonly batchBytes: number;
  /** The size of all batches of a lane. */
  readonly laneBytes: number;
  /** Each account may use an equal share of this size, even if its lane is full. */
  readonly reserveBytes: number;
}

/** What a feed's memory and reads count against. */
export interface Account {
  readonly lane: Lane;
  /** The same for the feeds of one customer in this lane. */
  readonly key: string;
}

export const accountOf = (lane: Lane, tenant = ''): Account => ({ lane, key: `${lane} ${tenant}` });

/** A batch, as far as the budget knows it. */
interface Holder {
  readonly account: Account;
  readonly bytes: number;
}

/** The room that an empty batch needs for its next event. */
export interface Wait {
  readonly batch: Holder;
  readonly bytes: number;
  readonly since: number;
}

/** Every byte of every batch counts against an account, so more feeds get a customer no more. */
export class Budget {
  readonly #limits: Limits;
  readonly #share: number;
  /** The bytes in use, by lane and by the key of an account. */
  readonly #used = new Map<string, number>();
  /**
   * The oldest wait in each account. Other batches leave room for it, or their small events could
   * keep a large one out for ever.
   */
  readonly #oldest = new Map<string, Wait>();

  constructor(limits: Limits, batches: readonly Holder[], waits: readonly Wait[]) {
    this.#limits = limits;
    const accounts = new Set(batches.map(({ account }) => account.key));
    this.#share = Math.min(limits.batchBytes, limits.reserveBytes / accounts.size);
    for (const { account, bytes } of batches) if (bytes > 0) this.charge(account, bytes);
    for (const wait of waits) {
      const { key } = wait.batch.account;
      if (wait.since < (this.#oldest.get(key)?.since ?? Infinity)) this.#oldest.set(key, wait);
    }
  }

  /** Whether the batch may add an event. An empty account takes one of any size, in any lane. */
  admitsEvent(batch: Holder, bytes: number): boolean {
    const { account } = batch;
    const taken = this.#usedBy(account.key) + this.#reserved(account, batch);
    return taken === 0 || this.hasRoom(account, batch, bytes);
  }

  /** Whether the account has room for `bytes` more of the batch. */
  hasRoom(account: Account, batch: Holder, bytes: number): boolean {
    const { batchBytes, laneBytes } = this.#limits;
    const { lane, key } = account;
    const needed = bytes + this.#reserved(account, batch);
    const fits = (name: string, limit: number) => this.#usedBy(name) + needed <= limit;
    return fits(key, this.#share) || (fits(lane, laneBytes) && fits(key, batchBytes));
  }

  /** True while a feed cannot continue until other batches of the account are sent. */
  isExhausted({ key }: Account): boolean {
    const wait = this.#oldest.get(key);
    return wait !== undefined && !this.admitsEvent(wait.batch, wait.bytes);
  }

  charge({ lane, key }: Account, bytes: number): void {
    for (const name of [lane, key]) this.#used.set(name, this.#usedBy(name) + bytes);
  }

  #usedBy(name: string): number {
    return this.#used.get(name) ?? 0;
  }

  /** The room that `batch` must leave. A wait ends when its own batch is no longer empty. */
  #reserved({ key }: Account, batch: Holder): number {
    const wait = this.#oldest.get(key);
    return wait && wait.batch !== batch && wait.batch.bytes === 0 ? wait.bytes : 0;
  }
}
