// Periods of whole days in the time zone of the viewer's reader.
import { type ExplorerQuery } from '../../explorer/query.ts';
import { DAY_MS, formatLocal, formatTimestamp, parseTimestamp } from '../../shared/time.ts';
import { t } from '../../shared/texts/texts.ts';

export type Period = Pick<ExplorerQuery, 'since' | 'until'>;

/** The day of a time as a date input has it, such as "2026-03-01". */
export const dayOf = (time: number, utc: boolean): string => formatTimestamp(time, utc).slice(0, 10);

/** Maximum delay that is ordinary, as for an event that is sent just after midnight. */
const ON_TIME_MS = 3_600_000;

/**
 * The day on which a late event was recorded, if that is not the day that its row shows. Rows are
 * in the order of recording, so such a row would look wrongly sorted.
 */
export function recordedDayOf(
  { time, eventTime }: { readonly time: number; readonly eventTime: number },
  utc: boolean,
): string | undefined {
  const isLate = time - eventTime > ON_TIME_MS && dayOf(time, utc) !== dayOf(eventTime, utc);
  return isLate ? formatLocal(time, 'date', utc) : undefined;
}

/** The period that includes both days, given in either order. An empty day leaves its end open. */
export function periodOfDays(first: string, last: string, utc: boolean): Period {
  if (last !== '' && last < first) return periodOfDays(last, first, utc);
  return { since: parseTimestamp(first && `${first}T00:00`, utc), until: endOfDay(last, utc) };
}

/** A day ends when the next one begins. Its last hour can occur twice, or not at all. */
function endOfDay(day: string, utc: boolean): number | undefined {
  if (day === '') return undefined;
  const nextMidnight = new Date(Date.parse(day) + DAY_MS).toISOString().replace('Z', '');
  const next = parseTimestamp(nextMidnight, utc);
  return next === undefined ? undefined : next - 1;
}

/** The choices of the period menu. Weeks start on Monday. */
export function presetsAt(now: number, utc: boolean): readonly (readonly [title: string, period: Period])[] {
  // The calendar is computed in UTC, where every day has the same length.
  const today = new Date(dayOf(now, utc));
  const date = today.getUTCDate();
  const monday = date - ((today.getUTCDay() + 6) % 7);
  const monthsIntoQuarter = today.getUTCMonth() % 3;
  const day = (ofMonth: number, months = 0) =>
    dayOf(Date.UTC(today.getUTCFullYear(), today.getUTCMonth() + months, ofMonth), true);
  return [
    [t('Any time'), periodOfDays('', '', utc)],
    [t('Today'), periodOfDays(day(date), day(date), utc)],
    [t('Yesterday'), periodOfDays(day(date - 1), day(date - 1), utc)],
    [t('Past 7 days'), periodOfDays(day(date - 6), day(date), utc)],
    [t('Past 30 days'), periodOfDays(day(date - 29), day(date), utc)],
    [t('Last week'), periodOfDays(day(monday - 7), day(monday - 1), utc)],
    [t('Last month'), periodOfDays(day(1, -1), day(0), utc)],
    [t('Last quarter'), periodOfDays(day(1, -monthsIntoQuarter - 3), day(0, -monthsIntoQuarter), utc)],
  ];
}

/** The name of the month that is exactly this period, if there is one. */
function monthOf({ since, until }: Period, utc: boolean): string | undefined {
  if (since === undefined || until === undefined) return undefined;
  const [before, first, last, after] = [since - 1, since, until, until + 1].map((time) =>
    formatLocal(time, 'month', utc),
  );
  return before !== first && first === last && last !== after ? first : undefined;
}

/** Describes a period by its month or its days. Empty if the period has no bounds. */
export function describeDays({ since, until }: Period, utc: boolean): string {
  const month = monthOf({ since, until }, utc);
  if (month !== undefined) return month;
  const [first = '', last = ''] = [since, until].map((time) =>
    time === undefined ? '' : formatLocal(time, 'date', utc),
  );
  if (first === last) return first;
  if (first === '') return t('Until {day}', { day: last });
  return last === '' ? t('Since {day}', { day: first }) : `${first} – ${last}`;
}
