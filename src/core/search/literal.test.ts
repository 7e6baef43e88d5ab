import { findSuperlinear } from '../../../testutils/fixtures/growth.ts';
import { seededRandom, testSeed } from '../../../testutils/fixtures/random.ts';
import { seedCount } from '../../../testutils/fixtures/seeds.ts';
import { encodeUtf8 } from '../crypto/encoding.ts';
import { evaluate } from './evaluate.ts';
import { SearchedEvent } from './event.ts';
import { Literal } from './literal.ts';
import { type Query } from './parse.ts';

function startsOf(literal: Literal, text: string): number[] {
  const starts: number[] = [];
  literal.find(text, 0, (_text, start) => starts.push(start) < 0);
  return starts;
}

const referenceStarts = (source: string, flags: string, text: string) =>
  Array.from(text.matchAll(new RegExp(`(?=${source})`, flags)), ({ index }) => index);

it.each([
  ['any-case', 'giu'],
  ['exact', 'gu'],
] as const)('finds what a regular expression finds: %s', (casing, flags) => {
  const random = seededRandom(testSeed());
  let longMatches = 0;
  for (let round = 0; round < seedCount(500); round++) {
    const alphabet = Array.from(random.pick(['ab', 'aAb ', 'sSſßẞ', 'σςΣk\u212a', 'iIıİ', '𐐀𐐨😀a']));
    const unit = Array.from({ length: 1 + random.below(4) }, () => random.pick(alphabet));
    const characters = Array.from({ length: 400 }, (_, i) =>
      random.below(80) === 0 ? random.pick(alphabet) : unit[i % unit.length]!,
    );
    const from = random.below(400);
    const source = characters.slice(from, from + 1 + random.below(140)).join('');
    const literal = new Literal(source, casing);
    const isSlice = literal.sliceTest();
    for (const text of [characters.join(''), characters.toReversed().join('')]) {
      const expected = referenceStarts(source, flags, text);
      const slices = [...Array(text.length).keys()].filter((at) => isSlice(text, at, at + source.length));
      expect([source, text, startsOf(literal, text), slices]).toEqual([source, text, expected, expected]);
      if (source.length > 70) longMatches += expected.length;
    }
  }
  expect(longMatches).toBeGreaterThan(100);
});

it('equates the same letters as a regular expression, in all of Unicode', () => {
  const all = Array.from({ length: 0x20000 }, (_, code) => String.fromCodePoint(code)).join(' ');
  const letters = all.match(/[\p{CWCM}\p{CWCF}]/gu)!;
  const joined = letters.join('');
  const keys = letters.map((letter) => letter.toLowerCase().toUpperCase());
  const head = '-'.repeat(64);
  const wrong = letters.filter((letter, i) => {
    const equal: string[] = joined.match(new RegExp(letter, 'giu'))!;
    const literal = new Literal(head + letter, 'any-case');
    return [...equal, ...letters.filter((_, j) => keys[j] === keys[i])].some(
      (other) => startsOf(literal, head + other).length > 0 !== equal.includes(other),
    );
  });
  // Unicode 15.1 made three pairs equal, which older engines tell apart.
  expect(wrong.join('').replace(/[\u0390\u1fd3\u03b0\u1fe3\ufb05\ufb06]/g, '')).toBe('');
});

// The term grows with the event, so a cost of its length at each position is quadratic.
it.each<[string, string, (part: string) => Query]>([
  ['a word', 's', (part) => ({ type: 'text', literals: [part] })],
  ['a phrase', 's ', (part) => ({ type: 'text', literals: [`${part}x${part}`] })],
  ['a wildcard', 's', (part) => ({ type: 'pattern', field: 'message', literals: ['', part] })],
  ['a value in a line', 'a=a ', (part) => ({ type: 'contains', field: 'a', value: `a ${part}!` })],
  ['an exact value in a line', 'a=a ', (part) => ({ type: 'equals', field: 'a', value: `a ${part}!` })],
  ['a name in a line', 'a=a ', (part) => ({ type: 'equals', field: `${part}a`, value: 'σ' })],
  [
    'a number',
    'a=1 ',
    (part) => ({ type: 'compare', field: 'a', operator: '>', number: `1.${'0'.repeat(part.length)}1` }),
  ],
])('evaluates %s in linear time', async (name, unit, termOf) => {
  function run(text: string): void {
    const data = { kind: 0, time: 0, payload: encodeUtf8(text), labels: [], decodedHeader: undefined };
    const term = termOf(text.slice(0, 4 * Math.floor(text.length / 16)));
    evaluate(term, new SearchedEvent(data, { rules: [], current: [], digestOf: undefined }));
  }
  // Exact text and digits are compared so fast that only a larger event shows quadratic time.
  const chars = /exact|number/.test(name) ? 131_072 : 16_384;
  expect(await findSuperlinear(run, [{ prefix: '', unit, suffix: 'σ' }], chars)).toBeUndefined();
});
