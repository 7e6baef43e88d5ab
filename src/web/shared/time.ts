// Absolute times, in UTC or in the browser's time zone.
import { formatNumber } from './format.ts';
import { dateLocale } from './texts/texts.ts';

export const DAY_MS = 86_400_000;

/** For example "2026-03-01 14:05:09 UTC", or in local time "2026-03-01 15:05:09 UTC+01:00". */
export function formatInstant(time: number, utc = true, hasMilliseconds = false): string {
  const minutes = utc ? 0 : -new Date(time).getTimezoneOffset();
  const text = new Date(time + minutes * 60_000).toJSON() as string | null;
  // A signed time can be outside the range of a Date.
  if (text === null) return `${time} ms since 1970`;
  const offset = new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
  const zone = minutes === 0 ? 'UTC' : `UTC${minutes > 0 ? '+' : '-'}${offset}`;
  return `${text.slice(0, hasMilliseconds ? -1 : -5).replace('T', ' ')} ${zone}`;
}

export const zoneName = (utc: boolean): string =>
  utc ? 'UTC' : new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** Formats a time as "2025-03-04 14:02:09". The caller names the zone. */
export const formatTimestamp = (time: number, utc: boolean): string =>
  formatInstant(time, utc).replace(/ UTC.*/, '');

/**
 * Parses the value of a datetime-local input. Undefined if it is empty or before 1970. A local time
 * that occurs twice, because clocks were set back, means its first occurrence.
 */
export function parseTimestamp(text: string, utc: boolean): number | undefined {
  const time = text === '' ? NaN : Date.parse(utc ? `${text}Z` : text);
  return time >= 0 ? time : undefined;
}

/** Parses the inclusive end of a range: the last millisecond at which clocks show this second. */
export function parseRangeEnd(text: string, utc: boolean): number | undefined {
  const first = parseTimestamp(text, utc);
  if (first === undefined) return undefined;
  const offsetMsAt = (time: number) => new Date(time).getTimezoneOffset() * 60_000;
  const second = first + Math.max(0, offsetMsAt(first + DAY_MS) - offsetMsAt(first));
  return (formatTimestamp(second, utc) === formatTimestamp(first, utc) ? second : first) + 999;
}

export function describeRange(since: number | undefined, until: number | undefined, utc: boolean): string {
  if (until === undefined) return since === undefined ? 'All time' : `Since ${formatInstant(since, utc)}`;
  if (since === undefined) return `Until ${formatInstant(until, utc)}`;
  const from = formatTimestamp(since, utc);
  const to = formatInstant(until, utc);
  return `${from} to ${to.startsWith(from.slice(0, 11)) ? to.slice(11) : to}`;
}

export const describeLogged = (version: number, time: number): string =>
  `Logged at version ${formatNumber(version)} at ${formatInstant(time)}`;

const STYLES = {
  date: { dateStyle: 'medium' },
  month: { year: 'numeric', month: 'long' },
  time: { timeStyle: 'short' },
  full: { dateStyle: 'medium', timeStyle: 'long' },
} as const;

/** Creating a format takes far longer than using it. */
const formats = new Map<string, Intl.DateTimeFormat>();

/** Formats a time in the page's locale, or else the browser's. */
export function formatLocal(time: number, style: keyof typeof STYLES, utc: boolean): string {
  if (Number.isNaN(new Date(time).getTime())) return formatInstant(time);
  const key = `${style} ${utc} ${dateLocale() ?? ''}`;
  if (!formats.has(key))
    formats.set(
      key,
      new Intl.DateTimeFormat(dateLocale(), { ...STYLES[style], ...(utc && { timeZone: 'UTC' }) }),
    );
  return formats.get(key)!.format(time);
}
