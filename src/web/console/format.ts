// Formats dates, durations, counts and proof results.
const DAY_MS = 86_400_000;

export const INCOMPLETE = 'Verification is incomplete';

const clock = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit' });
const clockWithSeconds = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' });
const dayAndMonth = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'long' });
const wholeDate = new Intl.DateTimeFormat('en-GB', { day: 'numeric', month: 'long', year: 'numeric' });
const exact = new Intl.DateTimeFormat('en-GB', { dateStyle: 'long', timeStyle: 'long' });
const number = new Intl.NumberFormat('en-GB');

export function formatCount(count: number, one: string, many = `${one}s`): string {
  return `${number.format(count)} ${count === 1 ? one : many}`;
}

export function formatNumber(count: number): string {
  return number.format(count);
}

/** "today, 14:05", "3 March, 14:05", or with the year if it is not this one. */
function formatDateTime(time: number, now: number): string {
  const date = new Date(time);
  const today = new Date(now);
  const isToday = date.toDateString() === today.toDateString();
  const day = date.getFullYear() === today.getFullYear() ? dayAndMonth : wholeDate;
  return `${isToday ? 'today' : day.format(date)}, ${clock.format(date)}`;
}

/** With seconds and the time zone. */
export function formatFullTime(time: number): string {
  return exact.format(new Date(time));
}

/** "on 3 March, 14:05", or "today at 14:05". */
export function formatOnDate(time: number, now: number): string {
  const moment = formatDateTime(time, now);
  return moment.startsWith('today') ? moment.replace(',', ' at') : `on ${moment}`;
}

/** For lists: "14:05:09" today, and otherwise the date too. */
export function formatShortTime(time: number, now: number): string {
  const moment = formatDateTime(time, now);
  return moment.startsWith('today') ? clockWithSeconds.format(new Date(time)) : moment;
}

const SPANS = [
  [DAY_MS, 'day'],
  [3_600_000, 'hour'],
  [60_000, 'minute'],
  [1_000, 'second'],
] as const;

/** Future timestamps are shown as "just now" to tolerate clock skew. */
export function formatAgo(time: number, now: number): string {
  const passed = now - time;
  for (const [length, name] of SPANS) {
    const count = Math.floor(passed / length);
    if (count >= (name === 'second' ? 2 : 1)) return `${formatCount(count, name)} ago`;
  }
  return 'just now';
}

/** The result of a verified membership proof. */
export interface ProvenMembership {
  /** True if the log held the event at `queryVersion`. */
  readonly exists: boolean;
  /** The first version that logged it, and when. */
  readonly version: number | null;
  readonly time: number | null;
  readonly queryVersion: number;
}

export interface MembershipSummary {
  readonly isPresent: boolean;
  readonly title: string;
  readonly detail: string;
}

export function describeMembership(
  { exists, version, time, queryVersion }: ProvenMembership,
  now: number,
): MembershipSummary {
  if (exists && version !== null && time !== null) {
    return {
      isPresent: true,
      title: `Logged at version ${number.format(version)} ${formatOnDate(time, now)}`,
      detail: 'It has been in the log ever since.',
    };
  }
  const later = version === null ? '' : ` It was logged later, at version ${number.format(version)}.`;
  return {
    isPresent: false,
    title: 'This event is not in the log',
    detail: `Absence is proven up to version ${number.format(queryVersion)}.${later}`,
  };
}

export function sentence(text: string): string {
  const whole = /[.!?]$/.test(text) ? text : `${text}.`;
  return whole.slice(0, 1).toUpperCase() + whole.slice(1);
}

/** Abbreviates a digest, for display only. */
export function shorten(digest: string): string {
  return `${digest.slice(0, 8)}…`;
}
