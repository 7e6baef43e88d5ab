// A range of the events' own dates, as alternatives among the labels of a date rule.
import { QedError } from '../../base/errors.ts';
import { rejectUnknownOptions, type OptionNames } from '../../base/options.ts';
import { CHAINS_MAX } from '../../protocol/proofs/chain-query.ts';

const DAY_MS = 86_400_000;

/** UTC days `first` to `last` (YYYY-MM-DD, inclusive). Incomplete unless `rule` is a date rule. */
export interface DateRange {
  readonly rule: string;
  readonly first: string;
  /** Default: `first`. */
  readonly last?: string | undefined;
}

const FIELDS: OptionNames<DateRange> = { rule: true, first: true, last: true };

export function dateLabels(range: DateRange): readonly string[] {
  const { rule, first, last = first } = rejectUnknownOptions('a range of dates', range, FIELDS);
  const [start, end] = [readDay(first), readDay(last) + DAY_MS];
  if (start >= end) throw new QedError('range-reversed', `${first} is after ${last}`);
  const labels: string[] = [];
  for (let time = start; time < end;) {
    const date = new Date(time);
    const nextMonth = new Date(time).setUTCMonth(date.getUTCMonth() + 1);
    const isMonth = date.getUTCDate() === 1 && nextMonth <= end;
    if (labels.push(`${rule}:${date.toISOString().slice(0, isMonth ? 7 : 10)}`) > CHAINS_MAX)
      throw new QedError('bad-request', `the range of dates needs more than ${CHAINS_MAX} labels`);
    time = isMonth ? nextMonth : time + DAY_MS;
  }
  return labels;
}

function readDay(text: string): number {
  const time = /^\d{4}-\d\d-\d\d$/.test(text) ? Date.parse(text) : NaN;
  if (!Number.isNaN(time) && new Date(time).toISOString().startsWith(text)) return time;
  throw new QedError('bad-request', `${JSON.stringify(text)} is not a day in the form YYYY-MM-DD`);
}
