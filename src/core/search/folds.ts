// Aggregates over matches, in bounded memory.

const VALUES_MAX = 100_000;
const CHARS_MAX = 16_000_000;
const DAY = 86_400;
/**
 * The widths of histogram buckets, in seconds. Each divides the next, so that buckets merge
 * exactly.
 */
const WIDTHS = [1, 5, 10, 30, 60, 300, 600, 1_800, 3_600, 10_800, 21_600, 43_200, DAY, 7 * DAY];

export interface ValueCounts {
  /** The values with their counts, most frequent first. */
  readonly values: readonly { readonly value: string; readonly count: number }[];
  /** The number of occurrences of further values, which did not fit in memory. */
  readonly overflow: number;
}

export interface TimeCounts {
  readonly widthMs: number;
  /** The buckets, oldest first. */
  readonly buckets: readonly { readonly start: number; readonly count: number }[];
}

/** Counts values. It never evicts one, so every reported count is exact. */
export class ValueCounter {
  readonly #counts = new Map<string, number>();
  readonly #valuesMax: number;
  #chars = 0;
  #overflow = 0;

  constructor(valuesMax = VALUES_MAX) {
    this.#valuesMax = valuesMax;
  }

  add(values: Iterable<string>): void {
    for (const value of values) {
      const count = this.#counts.get(value);
      if (count !== undefined) this.#counts.set(value, count + 1);
      else if (this.#counts.size >= this.#valuesMax || this.#chars + value.length > CHARS_MAX)
        this.#overflow++;
      else {
        // Copy the value, because a substring would retain its whole payload.
        this.#counts.set(structuredClone(value), 1);
        this.#chars += value.length;
      }
    }
  }

  result(): ValueCounts {
    const values = Array.from(this.#counts, ([value, count]) => ({ value, count }));
    values.sort((a, b) => b.count - a.count || (a.value < b.value ? -1 : 1));
    return { values, overflow: this.#overflow };
  }
}

/** The smallest width, in milliseconds, that covers these times with epoch-aligned buckets. */
export function bucketWidth(first: number, last: number, bucketsMax: number): number {
  // Allow at least two buckets, because no single bucket spans the epoch.
  const limit = Math.max(2, bucketsMax);
  let width = 1_000;
  for (let i = 1; Math.floor(last / width) - Math.floor(first / width) >= limit; i++)
    width = i < WIDTHS.length ? WIDTHS[i]! * 1_000 : 2 * width;
  return width;
}

/** A histogram of times that widens its buckets as the times spread. */
export class Histogram {
  readonly #bucketsMax: number;
  #counts = new Map<number, number>();
  #width = 1_000;
  #first = Infinity;
  #last = -Infinity;

  constructor(bucketsMax: number) {
    this.#bucketsMax = bucketsMax;
  }

  add(time: number, count = 1): void {
    this.#first = Math.min(this.#first, time);
    this.#last = Math.max(this.#last, time);
    const width = bucketWidth(this.#first, this.#last, this.#bucketsMax);
    if (width > this.#width) {
      const narrow = this.#counts;
      this.#counts = new Map();
      this.#width = width;
      for (const [start, total] of narrow) this.#count(start, total);
    }
    this.#count(time, count);
  }

  /** The histogram, including the empty buckets between the first and last time. */
  result(): TimeCounts {
    const buckets = [];
    for (let start = this.#startOf(this.#first); start <= this.#last; start += this.#width)
      buckets.push({ start, count: this.#counts.get(start) ?? 0 });
    return { widthMs: this.#width, buckets };
  }

  #count(time: number, count: number): void {
    const start = this.#startOf(time);
    this.#counts.set(start, (this.#counts.get(start) ?? 0) + count);
  }

  #startOf(time: number): number {
    return Math.floor(time / this.#width) * this.#width;
  }
}
