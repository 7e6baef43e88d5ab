// Sets of versions, as erasures name them.
import {
  countVersions,
  ERASURE_RANGES_MAX,
  ERASURE_VERSIONS_MAX,
  type InclusiveRange,
} from '../../core/protocol/system-events/erasure.ts';

export type Ranges = readonly InclusiveRange[];

/** Splits ascending versions by the limits of one erasure. */
export function splitErasures(versions: readonly number[]): readonly Ranges[] {
  const erasures: Ranges[] = [];
  for (let at = 0; at < versions.length; at += countVersions(erasures.at(-1)!))
    erasures.push(rangesOf(versions.slice(at, at + ERASURE_VERSIONS_MAX)).slice(0, ERASURE_RANGES_MAX));
  return erasures;
}

export function rangesOf(versions: readonly number[]): Ranges {
  return mergeRanges(versions.map((version) => [version, version]));
}

/** Sorts the ranges and merges those that overlap or are adjacent. */
export function mergeRanges(ranges: Ranges): Ranges {
  const merged: [number, number][] = [];
  for (const range of ranges.toSorted(([a], [b]) => a - b)) {
    const previous = merged.at(-1);
    if (previous && range[0] <= previous[1] + 1) previous[1] = Math.max(previous[1], range[1]);
    else merged.push([...range]);
  }
  return merged;
}
