import { backoffMs } from './retry.ts';

it('doubles the delay up to the maximum, and jitter at most halves it', () => {
  const backoff = { initialMs: 100, maxMs: 500 };
  expect([0, 1, 2, 3, 5_000].map((attempt) => backoffMs(attempt, backoff))).toEqual([
    100, 200, 400, 500, 500,
  ]);
  expect(backoffMs(1, backoff, () => 0)).toBe(100);
  expect(backoffMs(5_000, { initialMs: 0, maxMs: 500 })).toBe(0);
});
