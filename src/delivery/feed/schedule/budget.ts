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
  /** Each feed may use an equal share of this size, even if its lane is full. */
  readonly reserveBytes: number;
}

/** What a feed's memory and reads count against. */
export interface Account {
  readonly lane: Lane;
  /** The same for the feeds of one customer in this lane. */
  readonly key: string;
}

export const accountOf = (lane: Lane, tenant = ''): Account => ({ lane, key: `${lane} ${tenant}` });

export class Budget {
  readonly #limits: Limits;
  readonly #share: number;
  /** The bytes in use, by lane and by the key of an account. */
  readonly #used = new Map<string, number>();

  constructor(limits: Limits, batches: readonly { readonly account: Account; readonly bytes: number }[]) {
    this.#limits = limits;
    this.#share = Math.min(limits.batchBytes, limits.reserveBytes / batches.length);
    for (const { account, bytes } of batches) if (bytes > 0) this.charge(account, bytes);
  }

  /** Whether a batch that has `held` bytes in the account may add `bytes`. */
  allows({ lane, key }: Account, held: number, bytes: number): boolean {
    const { batchBytes, laneBytes } = this.#limits;
    const fits = (name: string, limit: number) => (this.#used.get(name) ?? 0) + bytes <= limit;
    return held + bytes <= this.#share || (fits(lane, laneBytes) && fits(key, batchBytes));
  }

  charge({ lane, key }: Account, bytes: number): void {
    for (const name of [lane, key]) this.#used.set(name, (this.#used.get(name) ?? 0) + bytes);
  }
}
