// A short fuzz run. Run the long one with `npm run chaos fuzz`.
import { fuzzVerifier } from './run.ts';

const inputs = 10_000;
/** Fixed, because a short run may not reach every outcome under every seed. */
const seed = 1;

it(`${inputs} mutated and random inputs yield a correct result or a typed error`, () => {
  const counts = [...fuzzVerifier(seed, inputs)];
  const total = counts.flatMap(([, codes]) => [...codes.values()]).reduce((sum, count) => sum + count);
  expect(total).toBe(inputs);
  // Each function must have accepted valid values and rejected invalid ones.
  for (const [name, codes] of counts) {
    expect(`${name}: ${codes.size > 1}`).toBe(`${name}: true`);
    if (!/any query|denied/.test(name)) expect(codes.get('accepted')).toBeGreaterThan(0);
  }
  const seen = new Set(counts.flatMap(([, codes]) => [...codes.keys()]));
  for (const code of ['hyper-mismatch', 'history-mismatch', 'snapshot-mismatch', 'consistency-mismatch']) {
    expect(seen).toContain(code);
  }
});
