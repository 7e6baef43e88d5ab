import { delayMs, problemsOf, record, restarted, type History, type Outcome } from './schedule.ts';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const plan = { name: 'audit', everyMs: 7 * DAY } as const;

const after = (history: History, status: Outcome['status'], endedAt: number, durationMs = 0) =>
  record(history, { status }, { endedAt, durationMs });
const codes = (history: History, now: number) => problemsOf(plan, history, now).map(({ code }) => code);
const passed = after({}, 'verified', 0);

/** The ends of a day's attempts, if all are incomplete. */
function attemptsOfADay(durationMs: number): number[] {
  const ends: number[] = [];
  for (
    let history: History = {}, now = 0;
    now < DAY && ends.length < 1_000;
    now += delayMs(plan, history, now)
  ) {
    ends.push((now += durationMs));
    history = after(history, 'incomplete', now, durationMs);
  }
  return ends;
}

it('runs at once, and is not healthy before its first success', () => {
  expect([delayMs(plan, {}, 0), codes({}, 0)]).toEqual([0, ['audit-pending']]);
  expect(codes(after({}, 'incomplete', 0), 0)).toEqual(['audit-incomplete']);
});

it('keeps its schedule and its health across a restart', () => {
  expect([delayMs(plan, restarted(passed), DAY), codes(restarted(passed), DAY)]).toEqual([6 * DAY, []]);
});

it('becomes overdue if no run ends, and allows for the duration of the last one', () => {
  expect([codes(passed, 8 * DAY), codes(passed, 8 * DAY + 1)]).toEqual([[], ['audit-overdue']]);
  expect(codes(after({}, 'verified', 0, 2 * DAY), 10 * DAY)).toEqual([]);
});

it('does not rely on a success in the future', () => {
  const future = after({}, 'verified', 365 * DAY);
  expect([delayMs(plan, future, 0), codes(future, 0)]).toEqual([0, ['audit-overdue']]);
});

it('retries within seconds at first, and repeats long runs rarely', () => {
  expect(attemptsOfADay(0).slice(0, 4)).toEqual([0, 2_000, 6_000, 14_000]);
  expect(attemptsOfADay(0).length).toBeLessThan(110);
  expect(attemptsOfADay(HOUR)).toHaveLength(5);
});

it('reports incomplete runs only if they recur, and never as a failed verification', () => {
  const once = after(passed, 'incomplete', 7 * DAY);
  const later = 7 * DAY + HOUR;
  expect(codes(once, later)).toEqual([]);
  const problems = problemsOf(plan, after(once, 'incomplete', later), later);
  expect(problems).toMatchObject([{ code: 'audit-incomplete' }]);
  expect(JSON.stringify(problems)).not.toContain('fail');
});

it('reports a failed verification at once, and until a success', () => {
  const failed = after(passed, 'failed', 1);
  for (const history of [failed, restarted(failed), after(failed, 'incomplete', 1)])
    expect(codes(history, 1)).toEqual(['audit-failed']);
  expect([delayMs(plan, failed, 1), delayMs(plan, restarted(failed), 1)]).toEqual([HOUR / 4, 0]);
  expect(codes(after(failed, 'verified', 2), 2)).toEqual([]);
});

it('says that events are missing after a rollback', () => {
  const history = record({}, { status: 'incomplete', code: 'head-rollback' }, { endedAt: 0, durationMs: 0 });
  expect(problemsOf(plan, history, 0)[0]!.remedy).toContain('lacks events');
});

it('says what a silent archive means', () => {
  const history = record({}, { status: 'incomplete', code: 'archive-silent' }, { endedAt: 0, durationMs: 0 });
  expect(problemsOf(plan, history, 0)[0]!.remedy).toContain('only if the log is down');
});
