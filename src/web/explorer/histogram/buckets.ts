// Combines the time counts of a search's steps into the bars of the histogram.
import { type TimeCounts } from '../../../client/search/api.ts';
import { bucketWidth, Histogram } from '../../../core/search/folds.ts';
import { type ExplorerQuery } from '../query.ts';
import { UNITS } from '../../shared/format.ts';

export interface Bucket {
  /** Inclusive bounds, in Unix milliseconds. */
  readonly since: number;
  readonly until: number;
  readonly count: number;
}

type Range = Pick<ExplorerQuery, 'since' | 'until'>;

export const BUCKETS_MAX = 96;
/** Minimum number of buckets for an open range, so that one bar does not fill the chart. */
const BUCKETS_MIN = 30;

/** For example "hour" or "5 minutes". */
export function describeStep(step: number): string {
  const [unit, name] = UNITS.find(([length]) => step >= length)!;
  return step === unit ? name : `${step / unit} ${name}s`;
}

export function countTimes(times: readonly number[]): TimeCounts {
  const histogram = new Histogram(BUCKETS_MAX);
  for (const time of times) histogram.add(time);
  return histogram.result();
}

/**
 * Merges buckets into wider ones. The counts stay exact, because each width divides all larger
 * ones.
 */
function widen(buckets: TimeCounts['buckets'], widthMin: number, first: number, last: number): TimeCounts {
  const widthMs = Math.max(widthMin, bucketWidth(first, last, BUCKETS_MAX));
  const offset = Math.floor(first / widthMs);
  const length = Math.floor(last / widthMs) - offset + 1;
  const wider = Array.from({ length }, (_, i) => ({ start: (offset + i) * widthMs, count: 0 }));
  for (const { start, count } of buckets) {
    const bucket = wider[Math.floor(start / widthMs) - offset];
    if (bucket) bucket.count += count;
  }
  return { widthMs, buckets: wider };
}

export function mergeTimes(one: TimeCounts, other: TimeCounts): TimeCounts {
  const buckets = [...one.buckets, ...other.buckets];
  if (buckets.length === 0) return one;
  const starts = buckets.map(({ start }) => start);
  return widen(buckets, Math.max(one.widthMs, other.widthMs), Math.min(...starts), Math.max(...starts));
}

/**
 * Drops the buckets outside the range. Nothing verifies the node's buckets, so they may be
 * anywhere.
 */
export function withinRange(
  { widthMs, buckets }: TimeCounts,
  { since = -Infinity, until = Infinity }: Range,
): TimeCounts {
  return { widthMs, buckets: buckets.filter(({ start }) => start + widthMs > since && start <= until) };
}

/** Adjacent buckets that cover the query's range. `times` must not be empty. */
export function barsOf(
  times: TimeCounts,
  { since, until }: Range,
): { readonly buckets: readonly Bucket[]; readonly step: number } {
  const last = until ?? Math.max(since ?? 0, times.buckets.at(-1)!.start);
  const first = since ?? Math.min(times.buckets[0]!.start, last - (BUCKETS_MIN - 1) * times.widthMs);
  const { widthMs: step, buckets } = widen(times.buckets, times.widthMs, first, last);
  return {
    step,
    buckets: buckets.map(({ start, count }) => ({
      since: Math.max(start, since ?? start),
      until: Math.min(start + step - 1, until ?? Infinity),
      count,
    })),
  };
}
