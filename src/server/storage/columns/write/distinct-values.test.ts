// The hash table of a build: its codes, and its resistance to chosen collisions.
import { DistinctValues, LookupKey } from './distinct-values.ts';

const key = new LookupKey();

function hashOfText(text: string): number {
  key.set(text);
  return key.hash();
}

test('numbers values in the order of their first occurrence', () => {
  const parts = ['', 'a', '\0', '\n', 'é', '\ufeff', '語', '😀', 'long'.repeat(300)];
  const values = parts.flatMap((a) => parts.flatMap((b) => parts.map((c) => a + b + c)));
  const expected = [...new Set(values)];
  const distinct = new DistinctValues(key);
  for (const some of [values, values.toReversed()])
    expect(some.map((value) => distinct.codeOf(value))).toEqual(some.map((value) => expected.indexOf(value)));
  expect([...distinct.values()]).toEqual(expected);
});

test('distinguishes values with the same hash', () => {
  const byHash = new Map<number, string>();
  let value = '';
  for (let i = 1; !byHash.has(hashOfText(value)); i++) {
    byHash.set(hashOfText(value), value);
    value = Math.sin(i).toString(36).slice(-9);
  }
  const pair = [byHash.get(hashOfText(value))!, value];
  const distinct = new DistinctValues(key);
  expect([...pair, ...pair].map((one) => distinct.codeOf(one))).toEqual([0, 1, 0, 1]);
});

const thueMorse = (a: string, b: string): string => (a.length === 128 ? a : thueMorse(a + b, b + a));
const spell = (number: number, zero: string, one: string): string =>
  Array.from({ length: 8 }, (_, bit) => ((number >> bit) & 1 ? one : zero)).join('');

test.each<[string, (number: number) => string]>([
  ['trailing zeros', (number) => '\0'.repeat(number)],
  ['the order of characters', (number) => spell(number, 'ab', 'ba')],
  ['high bits', (number) => spell(number, '!', 'a')],
  // Thue-Morse blocks collide under a polynomial hash with any seed.
  ['Thue-Morse blocks', (number) => spell(number, thueMorse('a', 'b'), thueMorse('b', 'a'))],
  // V8 hashes only the length of such a string.
  ['the end of a long text', (number) => String(number).padStart(17_000)],
])('spreads values that differ only in %s', (_, valueOf) => {
  const slots = Array.from({ length: 256 }, (__, number) => hashOfText(valueOf(number)) & 0x3ff);
  expect(new Set(slots).size).toBeGreaterThan(64);
});
