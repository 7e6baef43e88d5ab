import { derivedNames, fuzzLabelRules } from '../../../../testutils/chaos/fuzz/label-rules.ts';
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';
import { readVectorFile } from '../../../../testutils/vectors/files.ts';

const seed = testSeed();

it.each(readVectorFile('rules').cases)(
  'vector: $why',
  ({ rules, eventBase64, given, gatewayRange, derived }) => {
    const payload = eventBase64 === null ? undefined : Buffer.from(eventBase64, 'base64');
    expect(derivedNames(rules, payload, given, gatewayRange ?? undefined)).toEqual(derived);
  },
);

it('survives extreme nesting', () => {
  const payload = Buffer.from('['.repeat(500_000) + ']'.repeat(500_000));
  expect(derivedNames([{ name: 'r', pointer: '', type: 'value' }], payload)).toEqual(['qed:unparsed']);
});

it(`agrees with the reference, seed ${seed} (QED_SEED repeats it)`, () => {
  const random = seededRandom(seed);
  const unseen = new Set(['qed:unparsed', 'qed:unindexed:x', 'x:1.50']);
  for (let run = 0; run < (unseen.size > 0 ? 8000 : 1200); run++)
    for (const label of fuzzLabelRules(random)) unseen.delete(label);
  expect([...unseen]).toEqual([]);
});
