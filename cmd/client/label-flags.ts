// The flags that select events by label.
import { reasonOf } from '../../src/base/errors.ts';
import { dateLabels, type DateRange } from '../../src/verify/queries/date-labels.ts';
import { type Clause, type Clauses } from '../../src/verify/queries/label-run.ts';
import { isRuleName } from '../../src/protocol/label-rules/rule.ts';
import { usage } from '../cli/flags.ts';

export const labelOption = {
  label: {
    type: 'string',
    array: true,
    nargs: 1,
    describe: 'Label, or qed:<type> for system events; if repeated, events must have all',
  },
} as const;

export const filterOptions = {
  ...labelOption,
  any: {
    type: 'string',
    array: true,
    nargs: 1,
    describe: 'Labels separated by commas (\\, is a literal one); events must have at least one',
  },
  date: {
    type: 'string',
    array: true,
    nargs: 1,
    describe: "The events' own UTC dates, by a date rule: RULE:DAY or RULE:FIRST..LAST",
  },
} as const;

export const ORDERS = ['asc', 'desc'] as const;

type FilterFlags = { readonly [Name in keyof typeof filterOptions]?: readonly string[] | undefined };

export function readLabels({ label = [] }: Pick<FilterFlags, 'label'>): Clauses | undefined {
  return label.length > 0 ? label.map((one) => [one]) : undefined;
}

/** Each flag is one clause. */
export function readFilter({ label = [], any = [], date = [] }: FilterFlags): readonly Clause[] | undefined {
  const clauses = [...label.map((one) => [one]), ...any.map(readAlternatives), ...date.map(readDates)];
  return clauses.length > 0 ? clauses : undefined;
}

function readAlternatives(text: string): readonly string[] {
  return text.split(/(?<!\\),/).map((label) => label.replaceAll('\\,', ','));
}

function readDates(text: string): DateRange {
  const [, rule, first, last] = /^([^:]+):([\d-]+)(?:\.\.([\d-]+))?$/.exec(text) ?? [];
  if (rule === undefined || !isRuleName(rule) || first === undefined)
    throw usage('--date needs a rule and days, such as date:2026-11-01..2026-12-15');
  const range = { rule, first, last };
  try {
    dateLabels(range);
    return range;
  } catch (cause) {
    throw usage(`--date: ${reasonOf(cause)}`, { cause });
  }
}
