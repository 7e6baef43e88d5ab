// Counts in slices of versions, so that a long count reports progress and outlasts the node's
// timeout. All slices are from one snapshot, so their figures add up.
import { hasCode } from '../../../base/errors.ts';
import { type InclusiveRange } from '../../../verify/queries/range.ts';
import { Histogram, type TimeCounts } from '../../folds.ts';
import {
  FIELD_NAMES_MAX,
  LANGUAGE_VERSION,
  TOP_DEFAULT,
  TOP_MAX,
  type FieldNames,
  type SearchStats,
  type StatsOptions,
  type StatsParameters,
  type TopValues,
} from '../../wire.ts';
import { CAUSES } from '../unsearched.ts';

/** The timeout of the attempt to count everything in one request. */
const WHOLE_TIMEOUT_MS = 2_000;
/** A slice that is faster than this is followed by a larger one. */
const FAST_SLICE_MS = 500;
/** The first slice is this part of the range. */
const FIRST_SLICE_SHARE = 1 / 32;
/** The number of versions that are not worth dividing. Their timeout is an error. */
const SLICE_MIN = 256;

export interface SliceReader {
  readonly read: (parameters: StatsParameters) => Promise<SearchStats>;
  /** Receives the number of versions counted so far. Not called if one request suffices. */
  readonly onProgress: (counted: number) => void;
  readonly now: () => number;
}

/** Resolves only with the statistics of the whole range. */
export async function readSlicedStats(
  { from, to }: InclusiveRange,
  options: StatsOptions,
  { read, onProgress, now }: SliceReader,
): Promise<SearchStats> {
  async function attempt(parameters: StatsParameters, versions: number): Promise<SearchStats | undefined> {
    try {
      return await read({ ...options, ...parameters });
    } catch (error) {
      if (hasCode(error, 'search-timeout') && versions > SLICE_MIN) return undefined;
      throw error;
    }
  }
  const total = to - from + 1;
  const whole = await attempt(total > SLICE_MIN ? { timeoutMs: WHOLE_TIMEOUT_MS } : {}, total);
  if (whole) return whole;

  let sum: SearchStats | undefined;
  let size = Math.ceil(total * FIRST_SLICE_SHARE);
  for (let last = to; last >= from;) {
    onProgress(to - last);
    size = Math.min(Math.max(size, SLICE_MIN), last - from + 1);
    const startedAt = now();
    // A value that is rare in each slice can be frequent overall, so slices list all that they can.
    const slice = await attempt({ from: last - size + 1, to: last, top: TOP_MAX }, size);
    if (slice) {
      sum = sum ? addStats(sum, slice, options) : slice;
      last -= size;
      if (now() - startedAt < FAST_SLICE_MS) size *= 2;
    } else size = Math.ceil(size / 4);
  }
  const by = Object.entries(sum!.by).map(
    ([field, values]) => [field, firstValues(values, options.top)] as const,
  );
  return { ...sum!, by: Object.fromEntries(by) };
}

function addStats(
  one: SearchStats,
  other: SearchStats,
  { by = [], buckets, fields }: StatsOptions,
): SearchStats {
  const unsearched = { ...one.unsearched };
  for (const cause of CAUSES) unsearched[cause] += other.unsearched[cause];
  return {
    at: one.at,
    language: one.language === LANGUAGE_VERSION ? other.language : one.language,
    unsearched,
    // A note on one slice, such as that no event has a field, can be false of the whole range.
    notes: one.notes.filter(({ message }) => other.notes.some((note) => note.message === message)),
    count: one.count + other.count,
    by: Object.fromEntries(by.map((field) => [field, addValues(one.by[field]!, other.by[field]!)])),
    histogram: buckets === undefined ? null : addTimes([one.histogram!, other.histogram!], buckets),
    fields: fields ? addNames(one.fields!, other.fields!) : null,
  };
}

/** Adds the counts of equal values. Returns the most frequent first, and equal counts by value. */
function sumCounts(counted: TopValues['values']): TopValues['values'] {
  const counts = new Map<string, number>();
  for (const { value, count } of counted) counts.set(value, (counts.get(value) ?? 0) + count);
  const values = Array.from(counts, ([value, count]) => ({ value, count }));
  return values.sort((a, b) => b.count - a.count || (a.value < b.value ? -1 : 1));
}

function addValues(one: TopValues, other: TopValues): TopValues {
  const sum = {
    values: sumCounts([...one.values, ...other.values]),
    other: one.other + other.other,
    missing: one.missing + other.missing,
    // What one part does not list may be a value that the other part lists.
    isApproximate: [one, other].some((part) => part.isApproximate || part.other > 0),
  };
  return firstValues(sum, TOP_MAX);
}

function firstValues(counted: TopValues, top = TOP_DEFAULT): TopValues {
  const other = counted.values.slice(top).reduce((sum, { count }) => sum + count, counted.other);
  return { ...counted, values: counted.values.slice(0, top), other };
}

function addTimes(parts: readonly TimeCounts[], bucketsMax: number): TimeCounts {
  const histogram = new Histogram(bucketsMax);
  for (const { widthMs, buckets } of parts)
    for (const { start, count } of buckets) {
      histogram.add(start, count);
      // The end of the bucket keeps the sum from having narrower buckets than a part.
      histogram.add(start + widthMs - 1, 0);
    }
  return histogram.result();
}

function addNames(one: FieldNames, other: FieldNames): FieldNames {
  const all = sumCounts([...one.names, ...other.names].map(({ name, count }) => ({ value: name, count })));
  return {
    names: all.slice(0, FIELD_NAMES_MAX).map(({ value, count }) => ({ name: value, count })),
    isTruncated: one.isTruncated || other.isTruncated || all.length > FIELD_NAMES_MAX,
  };
}
