import { Histogram, ValueCounter } from './folds.ts';

it('keeps counts exact and reports overflow', () => {
  const counter = new ValueCounter(2);
  counter.add('abcbc');
  expect(counter.result()).toEqual({
    values: [
      { value: 'b', count: 2 },
      { value: 'a', count: 1 },
    ],
    overflow: 2,
  });
});

it('widens buckets without losing counts', () => {
  const histogram = new Histogram(3);
  expect(histogram.result().buckets).toEqual([]);
  for (const time of [0, 1_000, 59_999, 120_000]) histogram.add(time);
  expect(histogram.result()).toEqual({
    widthMs: 60_000,
    buckets: [3, 0, 1].map((count, i) => ({ start: i * 60_000, count })),
  });
});
