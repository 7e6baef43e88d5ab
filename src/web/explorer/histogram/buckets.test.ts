import { seededRandom } from '../../../../testutils/fixtures/random.ts';
import { barsOf, BUCKETS_MAX, countTimes, mergeTimes } from './buckets.ts';

it('counts exactly after merging steps of any span', () => {
  const random = seededRandom(1);
  const start = Date.UTC(2026, 2, 1) + 7;
  const times: number[] = [];
  let merged = countTimes([]);
  for (let unit = 1; unit < 1e11; unit *= 3) {
    const added = Array.from({ length: 10 }, () => start + unit * random.below(100));
    times.push(...added);
    merged = mergeTimes(merged, countTimes(added));
    for (const [since, until] of [[], [start, start + 500 * unit]]) {
      const { buckets } = barsOf(merged, { since, until });
      const counts = buckets.map(
        (one) => times.filter((time) => time >= one.since && time <= one.until).length,
      );
      expect(buckets.length).toBeLessThanOrEqual(BUCKETS_MAX);
      expect(buckets.map(({ count }) => count)).toEqual(counts);
      expect(counts.reduce((sum, count) => sum + count)).toBe(times.length);
    }
  }
});
