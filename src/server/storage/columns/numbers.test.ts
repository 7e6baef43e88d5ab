// Lists of numbers around each limit of a type, where a type that is too narrow would wrap.
import { decodeIntegers, decodeNumbers, encodeIntegers, encodeNumbers, IntegerList } from './numbers.ts';

const EDGES = [1, 2 ** 8, 2 ** 16, 2 ** 32].flatMap((limit) => [limit - 1, limit, limit + 1]);

it('keeps integers, whenever a list widens or grows', () => {
  const integers = EDGES.filter((edge) => edge < 2 ** 32);
  for (const length of [0, 15, 16, 17])
    for (const earlier of integers)
      for (const last of integers) {
        const values = [...Array<number>(length).fill(earlier), last];
        const list = new IntegerList();
        for (const value of values) list.push(value);
        expect([...decodeIntegers(encodeIntegers(list.items()))]).toEqual(values);
      }
});

it.each([...EDGES, NaN])('keeps times that are %d ms apart', (distance) => {
  for (const earliest of [-86_400_000, 0, Date.UTC(2026, 2, 1)]) {
    const times = [earliest + distance, earliest];
    expect([...decodeNumbers(encodeNumbers(times))]).toEqual(times);
  }
});
