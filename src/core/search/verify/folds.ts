// Counts and histograms. Chain positions give them without reading events, where that is exact.
import { bucketWidth, type Histogram } from '../folds.ts';
import { isCharted } from '../time.ts';
import { evaluatePages } from './evaluate-pages.ts';
import { mapConcurrently } from '../../verify/live/map-concurrently.ts';
import { type Progress } from './progress.ts';
import { type Hit, type Source } from './source.ts';
import { timeOfHit } from './match.ts';

/** The number of events that cost about as much to read as one request. */
const EVENTS_PER_REQUEST = 20;

export async function forEachHit(
  source: Source,
  progress: Progress,
  visit?: (hit: Hit) => void,
): Promise<void> {
  for await (const { hits } of evaluatePages(source, progress)) for (const hit of hits) visit?.(hit);
}

export async function countMatches(source: Source, progress: Progress): Promise<void> {
  if (!source.count || progress.request.limit !== Infinity) return forEachHit(source, progress);
  progress.matches = (await source.count()).count;
  progress.finish();
}

export async function fillHistogram(
  source: Source,
  progress: Progress,
  histogram: Histogram,
  bucketsMax: number,
): Promise<void> {
  const { request } = progress;
  const count = request.time === 'event' || request.limit !== Infinity ? undefined : source.count;
  const all = await count?.();
  const cost = source.route === 'versions' ? source.total : (all?.count ?? 0);
  if (!count || !all || cost <= Math.min(request.budget, bucketsMax * EVENTS_PER_REQUEST))
    return forEachHit(source, progress, (hit) => {
      if (!isCharted(request.time, hit.event.status)) return;
      histogram.add(timeOfHit(hit, request));
      if (request.time === 'log') return;
      if (hit.searched.isPlacedAtLogTime()) progress.chartedAtLogTime++;
      if (hit.searched.isUndated()) progress.undated++;
    });
  const [first = 0, last = 0] = all.times;
  const width = bucketWidth(first, last, bucketsMax);
  const ranges = [];
  for (let start = first - (first % width); start <= last; start += width)
    ranges.push({ since: Math.max(start, first), until: Math.min(start + width - 1, last) });
  // The outermost events determine the histogram's width, so each bucket adds the times of its
  // first and last event.
  for (const { count: size, times } of await mapConcurrently(ranges, count)) {
    if (size > 0) histogram.add(times[0]!);
    if (size > 1) histogram.add(times[1]!, size - 1);
  }
  progress.matches = all.count;
  progress.finish();
}
