// Computes on the client the statistics that a node would return.
import { type SearchedEvent } from '../../../search/event.ts';
import { Histogram, ValueCounter } from '../../../search/folds.ts';
import { TOP_DEFAULT, type TopValues, type StatsOptions } from '../../../search/wire.ts';
import { type Statistics } from '../api.ts';

export class StatsCounter {
  readonly #options: StatsOptions;
  readonly #by: readonly { readonly field: string; readonly counter: ValueCounter; missing: number }[];
  readonly #histogram: Histogram | undefined;
  #count = 0;

  constructor(options: StatsOptions) {
    const { by = [], buckets } = options;
    this.#options = options;
    this.#by = by.map((field) => ({ field, counter: new ValueCounter(), missing: 0 }));
    this.#histogram = buckets === undefined ? undefined : new Histogram(buckets);
  }

  /** `timeOf` returns undefined for a match that the histogram omits. */
  add(match: SearchedEvent, timeOf: () => number | undefined): void {
    this.#count++;
    for (const one of this.#by) {
      const values = match.values(one.field);
      one.counter.add(values);
      if (values.length === 0) one.missing++;
    }
    const time = this.#histogram && timeOf();
    if (time !== undefined) this.#histogram?.add(time);
  }

  result(): Statistics {
    const { top = TOP_DEFAULT } = this.#options;
    const by = this.#by.map(({ field, counter, missing }): [string, TopValues] => {
      const { values, overflow } = counter.result();
      const other = values.slice(top).reduce((sum, { count }) => sum + count, overflow);
      return [field, { values: values.slice(0, top), other, missing, isApproximate: overflow > 0 }];
    });
    return {
      count: this.#count,
      by: Object.fromEntries(by),
      histogram: this.#histogram?.result() ?? null,
      fields: null,
    };
  }
}
