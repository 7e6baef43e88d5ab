import { derivedNames, fuzzLabelRules } from '../../../testutils/chaos/fuzz/label-rules.ts';
import { seededRandom, testSeed } from '../../../testutils/fixtures/random.ts';
import { type LabelRule } from './rule.ts';

const seed = testSeed();
const rule = (pointer: string, type: LabelRule['type'] = 'value'): LabelRule => ({
  name: 'r',
  pointer,
  type,
});
const nested = (depth: number) => '['.repeat(depth) + ']'.repeat(depth);

it.each<[string, string, string, string[]]>([
  ['keeps the source text of numbers', '', '[1.50,1e999,true,null,[2],{}]', ['r:1.50', 'r:1e999', 'r:true']],
  ['follows repeated names', '/a/b', '{"a":{"b":1},"\\u0061":{"b":"","b":1}}', ['r:1', 'r:']],
  ['expands * only in arrays', '/*/*', '[{"*":1,"a":2},[3]]', ['r:1', 'r:3']],
  ['replaces lone surrogates', '', '"\\ud800"', ['r:\ufffd']],
  ['keeps a BOM inside a string', '', '"\ufeffa"', ['r:\ufeffa']],
  ['rejects a leading BOM', '', '\ufeff1', ['qed:unparsed']],
  ['rejects an empty payload', '', '', ['qed:unparsed']],
  ['accepts 64 containers', '', nested(64), []],
  ['rejects 65 containers', '', nested(65), ['qed:unparsed']],
  ['survives extreme nesting', '', nested(500_000), ['qed:unparsed']],
])('%s', (_, pointer, payload, labels) => {
  expect(derivedNames([rule(pointer)], Buffer.from(payload))).toEqual(labels);
});

it.each(['c080', 'e09fbf', 'eda080', 'f08fbfbf', 'f4908080', 'e282'])(
  'rejects the invalid UTF-8 %s',
  (bytes) => {
    expect(derivedNames([rule('/a')], Buffer.from(`22${bytes}22`, 'hex'))).toEqual(['qed:unparsed']);
  },
);

it('derives the UTC month and day', () => {
  const of = (date: string) => derivedNames([rule('', 'date')], Buffer.from(`"${date}"`));
  expect(of('2024-03-01T00:30:60+01:00')).toEqual(['r:2024-02', 'r:2024-02-29']);
  expect(of('2023-02-29T00:00:00Z')).toEqual(['qed:unindexed:r']);
  expect(of('9999-12-31T23:30:00-01:00')).toEqual(['qed:unindexed:r']);
});

it('caps the labels of a rule before removing given ones', () => {
  const of = (length: number) =>
    derivedNames([rule('')], Buffer.from(JSON.stringify(Array.from({ length }, (_, i) => i))), ['r:0']);
  expect(of(16)).toHaveLength(15);
  expect(of(17)).toEqual(['qed:unindexed:r']);
});

it('puts the gateway label last, and reports a missing payload only under rules', () => {
  expect(derivedNames([rule('')], undefined, [], 0)).toEqual(['qed:unparsed', 'gateway:0']);
  expect(derivedNames([], undefined)).toEqual([]);
});

it(`agrees with the reference, seed ${seed} (QED_SEED repeats it)`, () => {
  const random = seededRandom(seed);
  const unseen = new Set(['qed:unparsed', 'qed:unindexed:x', 'x:1.50']);
  for (let run = 0; run < (unseen.size > 0 ? 8000 : 1200); run++)
    for (const label of fuzzLabelRules(random)) unseen.delete(label);
  expect([...unseen]).toEqual([]);
});
