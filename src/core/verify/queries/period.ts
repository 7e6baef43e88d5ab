// The period of an export. A clause of date labels selects whole UTC days by event time, so a
// label proof covers a period without a format of its own.

/** Inclusive UTC days, as YYYY-MM-DD. */
export interface Period {
  readonly since: string;
  readonly until: string;
}

/** The rule that derives the labels of a period. */
export const PERIOD_RULE = 'date';

const DAY_MS = 86_400_000;
const DATE_LABEL = new RegExp(`^${PERIOD_RULE}:(\\d{4}-\\d\\d)(-\\d\\d)?$`);

const dayOf = (time: number): string => new Date(time).toISOString().slice(0, 10);

/** The first instant of a day. Undefined unless the text is a valid day, as YYYY-MM-DD. */
export function parseDay(text: string): number | undefined {
  const time = Date.parse(`${text}T00:00:00Z`);
  return Number.isNaN(time) || dayOf(time) !== text ? undefined : time;
}

/**
 * The period that a clause selects. Undefined unless its labels are consecutive days and months,
 * because a gap would hide events.
 */
export function periodOf(clause: readonly string[] = []): Period | undefined {
  let covered: { readonly start: number; readonly end: number } | undefined;
  for (const label of clause) {
    const [, month = '', day] = DATE_LABEL.exec(label) ?? [];
    const start = parseDay(month + (day ?? '-01'));
    if (start === undefined || (covered && start !== covered.end)) return undefined;
    const date = new Date(start);
    const end = day === undefined ? date.setUTCMonth(date.getUTCMonth() + 1) : start + DAY_MS;
    covered = { start: covered?.start ?? start, end };
  }
  return covered && { since: dayOf(covered.start), until: dayOf(covered.end - 1) };
}

export function describePeriod({ since, until }: Period): string {
  return since === until ? `the UTC day ${since}` : `the UTC days ${since} to ${until}`;
}
