import { seededRandom, testSeed } from '../../../testutils/fixtures/random.ts';
import { TopByTime } from './time-order.ts';

const seed = testSeed();

it.each([0, 1, 7, 200, Infinity])(`keeps the first %d of all items (QED_SEED=${seed})`, (limit) => {
  const random = seededRandom(seed);
  const items = Array.from({ length: 200 }, (_, version) => ({ version, searchTime: random.below(30) }));
  const ascending = items.toSorted((a, b) => a.searchTime - b.searchTime);
  for (const order of ['asc', 'desc'] as const) {
    const top = new TopByTime(order, limit);
    for (const item of items) top.add(item);
    expect(top.result()).toEqual((order === 'asc' ? ascending : ascending.toReversed()).slice(0, limit));
  }
});

it('needs memory only for its limit, and refuses a result that does not fit', () => {
  function fill(limit: number): void {
    const top = new TopByTime('desc', limit, 10_000);
    for (let i = 0; i < 100; i++) top.add({ version: i, searchTime: i, payload: new Uint8Array(1_000) });
  }
  expect(() => fill(5)).not.toThrow();
  expect(() => fill(Infinity)).toThrow('does not fit in memory');
});
