// Compares the watermarks with a complete record of all sizes.
import { createSizeWatermarks } from './size-watermarks.ts';
import { seededRandom } from '../../testutils/fixtures/random.ts';

it('returns a close lower bound of the earlier size', () => {
  const random = seededRandom(11);
  let now = 1_000_000;
  const watermarks = createSizeWatermarks(() => now);
  const noted: { at: number; size: number }[] = [];
  let size = 0;
  for (let step = 0; step < 1_500; step++) {
    now += random.below(200);
    size += random.below(50);
    watermarks.record(random.chance(0.1) ? Math.max(size - 20, 0) : size);
    noted.push({ at: now, size });
    const back = random.pick([1_000, 10_000, 60_000]);
    const known = watermarks.sizeBefore(back);
    const sizeAt = (time: number): number => noted.findLast(({ at }) => at <= time)?.size ?? 0;
    expect(known).toBeLessThanOrEqual(sizeAt(now - back));
    expect(known).toBeGreaterThanOrEqual(sizeAt(now - back - 1_500) - 20);
  }
  expect(watermarks.sizeBefore(0)).toBeGreaterThanOrEqual(size - 50);
  expect(watermarks.rate()).toBeGreaterThan(150);
  expect(watermarks.rate()).toBeLessThan(350);
  expect(watermarks.describe(1_000)).toMatch(/^1000 events, [34567] s at \d+ a second$/);
});

it('returns zero before the first watermark', () => {
  let now = 0;
  const watermarks = createSizeWatermarks(() => now);
  expect([watermarks.sizeBefore(0), watermarks.rate(), watermarks.describe(3)]).toEqual([0, 0, '3 events']);
  watermarks.record(10);
  expect([watermarks.sizeBefore(0), watermarks.sizeBefore(1)]).toEqual([10, 0]);
  now = 1;
  expect(watermarks.sizeBefore(1)).toBe(10);
});

it('remembers the sizes of a busy log for the longest configured period', () => {
  let now = 0;
  const watermarks = createSizeWatermarks(() => now, 600_000);
  for (let size = 1; size <= 1_000; size++, now += 1_000) watermarks.record(size);
  expect([watermarks.sizeBefore(600_000), Math.round(watermarks.rate())]).toEqual([401, 1]);
});
