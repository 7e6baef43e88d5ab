// The estimate of a scan's time, on a simulated clock.
import { createEstimator } from './estimate.ts';

/** The lines of a scan that reports once a second. */
function linesOf(total: number, rateAt: (second: number) => number): string[] {
  const estimate = createEstimator(5_000);
  const lines = [];
  for (let second = 1, read = 0; read < total; second++) {
    read = Math.min(total, read + rateAt(second));
    lines.push(estimate({ read, total }, 5_000 + 1_000 * second));
  }
  return lines.filter((line) => line !== undefined);
}

it.each([
  [100_000, '7 seconds'],
  [10_000, '97 seconds'],
  [1_000, '17 minutes'],
])('estimates once at %i events a second, whatever the start has cost', (rate, rest) => {
  expect(linesOf(1_000_000, (second) => (second === 1 ? 0 : rate))).toEqual([
    `Read ${3 * rate} of 1000000 events. At this rate, the rest takes about ${rest}.`,
  ]);
});

it('corrects itself when the rate changes', () => {
  expect(linesOf(1_000_000, (second) => (second <= 8 ? 50_000 : 10_000))).toEqual([
    expect.stringContaining('16 seconds'),
    expect.stringContaining('52 seconds'),
  ]);
});

it('says nothing while a scan is stalled, or nearly done', () => {
  expect(linesOf(1_000_000, (second) => (second < 20 ? 0 : 1_000_000))).toEqual([]);
  expect(linesOf(1_000_000, () => 200_000)).toEqual([]);
});
