import { AccessCounter, MINUTES_MAX } from './access-counter.ts';

it('merges the oldest minutes instead of growing or losing counts', () => {
  const counter = new AccessCounter();
  for (let minute = 0; minute < 100; minute++) counter.denied(minute * 60_000, '');
  const taken = counter.take(Infinity, false);
  expect(taken).toHaveLength(MINUTES_MAX);
  expect(taken[0]).toMatchObject({ minute: 0, counts: [{ denied: 41 }] });
  expect(taken.at(-1)).toMatchObject({ minute: 99 * 60_000, counts: [{ denied: 1 }] });
});

it('splits many credentials over several events, once their minute has ended', () => {
  const counter = new AccessCounter();
  for (let key = 0; key < 600; key++) counter.read(5, `key${key}`, 'reads', '');
  expect(counter.take(59_999, true)).toEqual([]);
  expect(counter.take(60_000, false).map(({ counts }) => counts.length)).toEqual([250, 250, 100]);
});
