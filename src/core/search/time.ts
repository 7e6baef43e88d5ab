// The time range of a search.
import { parseDuration } from '../base/duration.ts';
import { usage } from '../base/errors.ts';
import { parseTimestamp } from '../protocol/label-rules/derive.ts';
import { DATE_RULE, type SearchedEvent, type Truth } from './event.ts';

const DAY_MS = 86_400_000;
const LABELLED_DAYS_MAX = 100 * 366;

export interface TimeRange {
  /** The ends of the range: inclusive, in Unix milliseconds. */
  readonly bounds: { readonly since?: number | undefined; readonly until?: number | undefined };
  readonly time: 'event' | 'log';
}

/**
 * Parses an age such as `1h`, an RFC 3339 timestamp, or a UTC day. A day is included as a whole.
 */
export function parseTime(value: string | Date, side: 'since' | 'until', now: number): number {
  const time = typeof value === 'string' ? timeOfText(value, side, now) : value.getTime();
  if (time !== undefined && !Number.isNaN(time)) return time;
  throw usage(`${side}: not a time: ${String(value)}`, {
    hint: 'Use an age (15m, 1h, 7d), a UTC day (2026-03-01) or a timestamp (2026-03-01T12:00:00Z).',
  });
}

function timeOfText(text: string, side: 'since' | 'until', now: number): number | undefined {
  const age = parseDuration(text);
  if (age !== undefined) return Math.max(0, now - age);
  return parseTimestamp(text) ?? parseTimestamp(`${text}T${side === 'since' ? '00:00:00' : '23:59:59.999'}Z`);
}

/** True if the range selects events by the times that they state, not by log time. */
export function isByEventTime({ bounds: { since, until }, time }: TimeRange): boolean {
  return time === 'event' && (since ?? until) !== undefined;
}

export function isWholeDays({ bounds: { since, until } }: TimeRange): boolean {
  if (since === undefined || until === undefined) return false;
  return since % DAY_MS === 0 && (until + 1) % DAY_MS === 0;
}

/** The shortest range of whole UTC days that contains the given one. */
export function widenToDays(
  since: number,
  until: number,
): { readonly since: number; readonly until: number } {
  const startOfDay = (time: number): number => Math.floor(time / DAY_MS) * DAY_MS;
  return { since: startOfDay(since), until: startOfDay(until) + DAY_MS - 1 };
}

/**
 * Returns a test for whether an event is in the range. An event without its payload is placed at
 * its log time, unless that is after the range.
 */
export function rangeMatcher(range: TimeRange): (event: SearchedEvent) => Truth {
  const { since = -Infinity, until = Infinity } = range.bounds;
  const usesEventTime = isByEventTime(range);
  const dates = dateLabels(range);
  return (event) => {
    const time = usesEventTime ? event.time() : event.data.time;
    if (time < since || since > until) return false;
    if (time <= until) return true;
    if (!usesEventTime || !event.isTimeUnknown()) return false;
    const isExcluded = dates && event.hasDateLabels() && !dates.some((date) => event.carries(date));
    return isExcluded ? false : undefined;
  };
}

/**
 * False for an erased or expired event in a chart by event time. Only its log time is known, which
 * would show an import as a burst of activity.
 */
export function isCharted(time: TimeRange['time'], payloadStatus: string | undefined): boolean {
  return time === 'log' || (payloadStatus !== 'erased' && payloadStatus !== 'expired');
}

/**
 * The labels of the range's whole months and remaining days. A covered event that is dated in the
 * range carries one of them. Undefined for log time, and if the range is open or too long.
 */
export function dateLabels({ bounds: { since, until }, time }: TimeRange): readonly string[] | undefined {
  if (time === 'log' || since === undefined || until === undefined) return undefined;
  if (until - since > LABELLED_DAYS_MAX * DAY_MS) return undefined;
  const labels: string[] = [];
  for (let start = Math.floor(since / DAY_MS) * DAY_MS; start <= until;) {
    const date = new Date(start);
    const day = date.toISOString().slice(0, 10);
    const nextMonth = date.setUTCMonth(date.getUTCMonth() + 1, 1);
    const isWholeMonth = day.endsWith('-01') && nextMonth - DAY_MS <= until;
    labels.push(`${DATE_RULE}:${isWholeMonth ? day.slice(0, 7) : day}`);
    start = isWholeMonth ? nextMonth : start + DAY_MS;
  }
  return labels;
}
