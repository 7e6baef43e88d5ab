// Local days and times as ranges, around every change of offset in every time zone.
import { DAY_MS, parseRangeEnd, parseTimestamp } from '../../shared/time.ts';
import { dayOf, periodOfDays } from './periods.ts';

const SAMPLE_MS = 7 * DAY_MS;
const zoneBefore = process.env['TZ'];
afterEach(() => {
  if (zoneBefore === undefined) delete process.env['TZ'];
  else process.env['TZ'] = zoneBefore;
});

/** The UTC days on which the offset of the current time zone changes. */
function daysOfChanges(): number[] {
  const offsetAt = (time: number) => new Date(time).getTimezoneOffset();
  const days: number[] = [];
  for (let week = Date.UTC(1973, 0); week < Date.UTC(2030, 0); week += SAMPLE_MS) {
    if (offsetAt(week) === offsetAt(week + SAMPLE_MS)) continue;
    for (let day = week; day < week + SAMPLE_MS; day += DAY_MS)
      if (offsetAt(day) !== offsetAt(day + DAY_MS)) days.push(day);
  }
  return days;
}

/**
 * The reference for the local day of a time. Date's local methods cannot serve: V8 caches offsets,
 * and can miss one that lasted under 19 days, as in El Aaiún in April 1976.
 */
function calendarOf(timeZone: string): (time: number) => string {
  // Swedish dates are those of ISO 8601.
  const format = new Intl.DateTimeFormat('sv', { timeZone });
  return (time) => format.format(time);
}

it('tiles time with consecutive days in every time zone', () => {
  const problems: string[] = [];
  let changes = 0;
  for (const zone of Intl.supportedValuesOf('timeZone')) {
    process.env['TZ'] = zone;
    const localDayOf = calendarOf(zone);
    for (const change of daysOfChanges()) {
      changes++;
      const days = [-2, -1, 0, 1, 2].map((i) => dayOf(change + i * DAY_MS, true));
      const periods = days.map((day) => periodOfDays(day, day, false));
      for (const [i, day] of days.slice(0, -1).entries()) {
        const { since = NaN, until = NaN } = periods[i]!;
        if (until + 1 !== periods[i + 1]!.since) problems.push(`${zone}: a gap or overlap after ${day}`);
        // A zone that moves across the date line skips a day, whose period is empty.
        if (since <= until && (localDayOf(since) !== day || localDayOf(until) !== day))
          problems.push(`${zone}: ${day} has part of another day`);
        // The viewer names days through Date, and so shares its mistake about that month.
        if (zone === 'Africa/El_Aaiun' && day.startsWith('1976-04')) continue;
        if (since <= until && (dayOf(since, false) !== day || dayOf(until, false) !== day))
          problems.push(`${zone}: ${day} is shown as another day`);
      }
    }
  }
  expect(changes).toBeGreaterThan(10_000);
  expect(problems.slice(0, 10)).toEqual([]);
});

it.each([
  ['Africa/Cairo', '2024-10-31T23:59:59', '2024-10-31T20:59:59Z', '2024-10-31T21:59:59.999Z'],
  ['Africa/Cairo', '2024-10-31T22:59:59', '2024-10-31T19:59:59Z', '2024-10-31T19:59:59.999Z'],
  ['Australia/Lord_Howe', '2024-04-07T01:45', '2024-04-06T14:45:00Z', '2024-04-06T15:15:00.999Z'],
  ['Europe/Amsterdam', '2024-03-31T01:30', '2024-03-31T00:30:00Z', '2024-03-31T00:30:00.999Z'],
])('includes every occurrence of a local time in a range: %s, %s', (zone, text, since, until) => {
  process.env['TZ'] = zone;
  expect([parseTimestamp(text, false), parseRangeEnd(text, false)]).toEqual([since, until].map(Date.parse));
  expect(parseRangeEnd(text, true)).toBe(Date.parse(`${text}Z`) + 999);
});

it('ends a period on the last day that a date input offers', () => {
  expect(periodOfDays('', '9999-12-31', true)).toEqual({ until: Date.parse('9999-12-31T23:59:59.999Z') });
});
