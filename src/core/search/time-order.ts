// Selects the first matches in order of event time, from any number of them.
import { usage } from '../base/errors.ts';

export interface Timed {
  readonly version: number;
  readonly searchTime: number;
  readonly payload?: Uint8Array | undefined;
}

type Order = 'asc' | 'desc';

const BYTES_MAX = 128 * 2 ** 20;
/** The approximate memory that a match takes besides its payload. */
const MATCH_BYTES = 512;

const sizeOf = ({ payload }: Timed) => MATCH_BYTES + (payload?.length ?? 0);

/** Compares matches by time. Equal times are in log order, so the order is total. */
export const byTime =
  (order: Order) =>
  (a: Timed, b: Timed): number =>
    (order === 'asc' ? 1 : -1) * (a.searchTime - b.searchTime || a.version - b.version);

/**
 * Keeps the first `limit` matches by time. Holds at most twice that many, and throws instead of
 * exceeding twice `bytesMax`.
 */
export class TopByTime<Item extends Timed> {
  readonly #compare: (a: Timed, b: Timed) => number;
  readonly #limit: number;
  readonly #bytesMax: number;
  readonly #items: Item[] = [];
  #bytes = 0;
  /** The last item kept. Once the limit is reached, no later item can be in the result. */
  #last: Item | undefined;

  constructor(order: Order, limit: number, bytesMax = BYTES_MAX) {
    this.#compare = byTime(order);
    this.#limit = limit;
    this.#bytesMax = bytesMax;
  }

  add(item: Item): void {
    if (this.#last && this.#compare(item, this.#last) > 0) return;
    this.#items.push(item);
    this.#bytes += sizeOf(item);
    if (this.#items.length >= 2 * this.#limit || this.#bytes > 2 * this.#bytesMax) this.#trim();
  }

  result(): readonly Item[] {
    this.#trim();
    return this.#items;
  }

  #trim(): void {
    for (const item of this.#items.sort(this.#compare).splice(this.#limit)) this.#bytes -= sizeOf(item);
    this.#last = this.#items[this.#limit - 1];
    if (this.#bytes > this.#bytesMax)
      throw usage('cannot sort by time: the result does not fit in memory', {
        hint: 'Set a lower limit, or narrow the time range.',
      });
  }
}
