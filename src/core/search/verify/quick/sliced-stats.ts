// Counts in slices of versions, so that a long count reports progress and outlasts the node's
// timeout. All slices are from one snapshot, so their figures add up.
import { type InclusiveRange } from '../../../verify/queries/range.ts';
import { Histogram, type TimeCounts } from '../../folds.ts';
import {
  FIELD_NAMES_MAX,
  TOP_DEFAULT,
  TOP_MAX,
  type FieldNames,
  type SearchStats,
  type StatsOptions,
  type StatsParameters,
  type TopValues,
} from '../../wire.ts';
import { addReports, readSlices, readWhole, type SliceControl } from './slices.ts';

export interface SliceReader extends SliceControl {
  readonly read: (parameters: StatsParameters) => Promise<SearchStats>;
}

/** Resolves only with the statistics of the whole range. */
export async function readSlicedStats(
  versions: InclusiveRange,
  options: StatsOptions,
  { read, ...control }: SliceReader,
): Promise<SearchStats> {
  const whole = await readWhole(versions, (timeout) => read({ ...options, ...timeout }));
  if (whole) return whole;

  // A value that is rare in each slice can be frequent overall, so slices list all that they can.
  const readSlice = (slice: InclusiveRange) => read({ ...options, ...slice, top: TOP_MAX });
  let sum: SearchStats | undefined;
  for await (const slice of readSlices(versions, 'desc', readSlice, control))
    sum = sum ? addStats(sum, slice, options) : slice;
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
  return {
    ...addReports(one, other),
    at: one.at,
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
