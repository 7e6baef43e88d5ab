// Tests over simulated time when a record is submitted again.
import { dueAt, initialRetryState, afterRejected, afterAccepted } from './proposal-retry.ts';

/** The times in milliseconds at which a record is submitted within ten seconds. */
function moments(routeAt: (now: number) => string | undefined, isTaken: (now: number) => boolean): number[] {
  const found: number[] = [];
  let retry = initialRetryState;
  for (let now = 0; now < 10_000; now += 10) {
    const routeId = routeAt(now);
    if (routeId === undefined || dueAt(retry, routeId) > now) continue;
    retry = (isTaken(now) ? afterAccepted : afterRejected)(retry, routeId, now);
    if (isTaken(now)) found.push(now);
  }
  return found;
}

const always = (): boolean => true;

it.each<[string, number[], (now: number) => string | undefined, (now: number) => boolean]>([
  ['backs off on the same route', [0, 1_000, 3_000, 7_000], () => 'a', always],
  ['waits for a route', [2_000, 3_000, 5_000, 9_000], (now) => (now < 2_000 ? undefined : 'a'), always],
  [
    'retries immediately on a new route',
    [0, 700, 1_700, 3_700, 7_700],
    (now) => (now < 700 ? 'a' : 'b'),
    always,
  ],
  [
    'but not sooner than after half a second',
    [0, 500, 1_500, 3_500, 7_500],
    (now) => (now < 100 ? 'a' : 'b'),
    always,
  ],
  ['retries soon after a rejection', [300, 1_300, 3_300, 7_300], () => 'a', (now) => now >= 300],
  [
    'keeps its backoff across rejections',
    [0, 1_100, 3_100, 7_100],
    () => 'a',
    (now) => now < 1_000 || now >= 1_100,
  ],
])('%s', (_, expected, routeAt, isTaken) => {
  expect(moments(routeAt, isTaken)).toEqual(expected);
});

it('limits retries while the route is flapping', () => {
  expect(moments((now) => `way ${now}`, always)).toHaveLength(20);
});

it('is never due without a route', () => {
  expect(dueAt(initialRetryState, undefined)).toBe(Infinity);
});
