// Readiness needs a recent success of every check.
import { reportUnmet, trackReadiness } from './readiness.ts';
import { BACKLOG_MS, watchConditions } from './alerts/conditions.ts';

function setUp() {
  let now = 0;
  const { declare, unmet } = trackReadiness(() => now);
  function after(ms: number): readonly string[] {
    now += ms;
    return unmet().map(({ check, state }) => `${check} ${state}`);
  }
  return { declare, after };
}

it('names each check that has never succeeded, or not recently', () => {
  const { declare, after } = setUp();
  expect(after(0)).toEqual(['startup missing']);
  const a = declare('a', 10);
  const b = declare('b', 20);
  a.pass();
  expect(after(0)).toEqual(['b missing']);
  b.pass();
  expect([after(10), after(1), after(10)]).toEqual([[], ['a overdue'], ['a overdue', 'b overdue']]);
  a.pass(-1_000);
  b.pass(21);
  expect([after(0), after(11)]).toEqual([['b overdue'], ['a overdue', 'b overdue']]);
});

it('accepts work that is idle or slightly behind, but not far behind', () => {
  const { declare, after } = setUp();
  const { progress } = declare('replay', 10);
  progress(0, 100);
  progress(99, 99);
  expect(after(50)).toEqual(['replay missing']);
  progress(100, 200);
  expect(after(5)).toEqual(['replay overdue']);
  for (const done of [200, 201, 202, 203, 203, 203]) {
    progress(done, Math.min(done + 1, 203));
    expect(after(5)).toEqual([]);
  }
  for (let poll = 0; poll < 3; poll++) {
    progress(203, 204);
    after(1);
  }
  expect(after(3)).toEqual(['replay overdue']);
});

it('alerts on an overdue check at once, and on a missing one after a grace period', () => {
  let now = 0;
  const open = new Set<string>();
  const conditions = watchConditions({
    raise: ({ subject }) => void open.add(subject),
    clear: (_kind, subject) => void open.delete(subject),
    now: () => now,
  });
  const { declare, unmet } = trackReadiness(() => now);
  function after(ms: number): readonly string[] {
    now += ms;
    reportUnmet(unmet(), conditions);
    return [...open];
  }
  const { pass } = declare('log', 10);
  expect([after(0), after(BACKLOG_MS)]).toEqual([[], ['missing checks']]);
  pass();
  expect([after(10), after(1)]).toEqual([[], ['overdue checks']]);
});
