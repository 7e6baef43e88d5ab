// --histogram: the number of matches in each period, as bars or as data.
import { type TimeCounts } from '../../src/client/search/api.ts';
import { LINE_WIDTH } from '../cli/text-width.ts';
import { csvLine, type Format } from './output.ts';
import { formatTime } from './table.ts';

/** Enough for a month by day. */
export const HISTOGRAM_BUCKETS = 32;

const UNITS = [
  [86_400_000, 'day'],
  [3_600_000, 'hour'],
  [60_000, 'minute'],
  [1_000, 'second'],
  [1, 'millisecond'],
] as const;

export function histogramLines(
  { widthMs, buckets }: TimeCounts,
  format: Format,
  width = LINE_WIDTH,
): readonly string[] {
  const rows = buckets.map(({ start, count }) => ({ start: new Date(start).toJSON(), count }));
  if (format === 'ndjson') return rows.map((row) => JSON.stringify(row));
  if (format === 'csv') return ['start,count\r', ...rows.map(({ start, count }) => csvLine([start, count]))];
  if (buckets.length === 0) return [];
  const most = Math.max(1, ...buckets.map(({ count }) => count));
  const bars = buckets.map(({ start, count }) => {
    const label = `${formatTime(start)}  ${String(count).padStart(String(most).length)}  `;
    // Rounding up keeps a single match visible.
    return (label + '█'.repeat(Math.ceil((count / most) * Math.max(0, width - label.length)))).trimEnd();
  });
  const [unitMs, unit] = UNITS.find(([length]) => widthMs % length === 0)!;
  const period = widthMs === unitMs ? unit : `${widthMs / unitMs} ${unit}s`;
  return [`${'Time (UTC)'.padEnd(formatTime(0).length)}  Matches per ${period}`, ...bars];
}
