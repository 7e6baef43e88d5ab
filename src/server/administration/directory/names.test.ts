import { Names } from './names.ts';

function namesOf(bytesMax: number, counts: Iterable<readonly [string, number]>): Names {
  const names = new Names(bytesMax);
  let version = 0;
  for (const [text, count] of counts) {
    names.add({ key: text, text, count, version: version++ });
    expect(names.bytes).toBeLessThanOrEqual(bytesMax);
  }
  return names;
}

const search = (names: Names, text: string): string[] => names.search(text).map((name) => name.text);

it('orders exact values before prefixes and substrings, ignoring case', () => {
  const counts = { 'actor:ruben': 9, 'actor:Benjamin': 5, 'actor:ben': 1, 'actor:alice': 20, bend: 7 };
  const names = namesOf(10_000, Object.entries(counts));
  expect(search(names, 'BEN')).toEqual(['actor:ben', 'bend', 'actor:Benjamin', 'actor:ruben']);
  expect(search(names, '')[0]).toBe('actor:alice');
});

it('keeps rare values while another field has a new value in every event', () => {
  const unique = Array.from({ length: 5_000 }, (_, i) => [`request:${i}`, 1] as const);
  const names = namesOf(20_000, [['actor:alice', 1], ['actor:bob', 1], ...unique]);
  expect(search(names, 'actor')).toEqual(['actor:bob', 'actor:alice']);
  expect(search(names, 'request:4999')).toHaveLength(1);
});
