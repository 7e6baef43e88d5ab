import { ClockGuard, type SavedTime } from './clock-guard.ts';
import { RELEASED } from './clock-skew.ts';

const DAY = 86_400_000;
const START = RELEASED + 400 * DAY;
/** A reading after `elapsed` days, on a wall clock that is `ahead` days ahead. */
const at = (ahead: number, elapsed = 0) => ({
  wall: START + (ahead + elapsed) * DAY,
  monotonic: elapsed * DAY,
});

function after(...aheads: number[]) {
  const guard = new ClockGuard();
  return aheads.map((ahead) => guard.observe(at(ahead))).at(-1)!;
}

function restart(saved: SavedTime, ahead: number) {
  const guard = new ClockGuard();
  guard.resume(at(ahead), saved);
  return guard.observe(at(ahead));
}

it.each([
  ['gains a day', [0, 1], false, 1],
  ['gains over a day in small steps', [0, 0.75, 1.5], true, 1.5],
  ['gains 30 days twice', [0, 30, 60], true, 60],
  ['gains over 30 days', [0, 31], true, 0],
  ['returns from the future', [0, 365, 0], false, 0],
  ['returns from the past', [0, -365, 0], true, 0],
  ['is set for the first time', [-20_000, 0], false, 0],
])('judges a clock that %s', (_, aheads, isExpiryPaused, dated) => {
  expect(after(...aheads)).toMatchObject({ isExpiryPaused, timestamp: at(dated).wall });
});

it('advances timestamps with the monotonic clock until a matching time is confirmed', () => {
  const guard = new ClockGuard();
  guard.observe(at(0));
  guard.confirm(at(365), START);
  expect(guard.observe(at(365, 2))).toMatchObject({ isExpiryPaused: true, timestamp: at(0, 2).wall });
  guard.confirm(at(365, 2), at(365, 2).wall);
  expect(guard.observe(at(365, 9))).toMatchObject({ isExpiryPaused: false, timestamp: at(365, 9).wall });
});

it('pauses only expiry after a long stop, through any number of restarts', () => {
  expect(restart(restart(after(0), 1), 2).isExpiryPaused).toBe(false);
  const paused = restart(restart(after(0), 365), 365);
  expect(paused).toMatchObject({ isExpiryPaused: true, timestamp: at(365).wall });
  expect(restart(paused, 0).isExpiryPaused).toBe(false);
});

it('keeps monotonic timestamps across a restart', () => {
  expect(restart(after(0, 365), 365)).toMatchObject({ isExpiryPaused: true, timestamp: START });
});
