import { encodeUtf8 } from '../crypto/encoding.ts';
import { UndatedCounter } from './undated.ts';

const TIME = '2024-03-12T08:59:26';

function counterOf(records: readonly unknown[]): UndatedCounter {
  const counter = new UndatedCounter(Date.parse('2026-01-01'));
  for (const one of records) counter.add(encodeUtf8(typeof one === 'string' ? one : JSON.stringify(one)));
  return counter;
}

it('counts undated events under any rules, and names their likely member', () => {
  const other = { id: 1_700_000_000, '$(x)': TIME, meta: { seen: TIME } };
  const counter = counterOf([other, other, { published: TIME }, `${TIME} text`, 'text']);
  expect(counter.result([])).toEqual({ count: 3, total: 5, isExact: true, pointer: '/meta/seen' });
  expect(counter.result([{ name: 'date', type: 'date', pointer: '/meta/seen' }])).toMatchObject({
    count: 2,
    pointer: '/published',
  });
});

it('estimates the count for a large input', () => {
  const records = Array.from({ length: 8_000 }, (_, i) => (i < 6_000 ? { time: TIME } : {}));
  expect(counterOf(records).result([])).toMatchObject({ count: 2_020, isExact: false });
});
