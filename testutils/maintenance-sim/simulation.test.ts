import { MUTANTS } from './mutants.ts';
import { SCENARIOS, simulate } from './simulate.ts';

it('loses and resurrects no payload under random faults', async () => {
  expect(await simulate(0)).toBeUndefined();
});

it.each(SCENARIOS)('loses and resurrects no payload in the scenario %s', async (scenario) => {
  expect(await simulate(0, { scenario })).toBeUndefined();
});

// If a change makes a seed stale, the search only takes longer.
it.each([
  ['blind-sweep', 'failed-commit', 0, 'lost its last copy'],
  ['early-unmark', 'slow-purge', 2, 'has forgotten'],
] as const)('detects the bug %s', async (name, scenario, first, expected) => {
  let violation: string | undefined;
  for (let seed = first; !violation && seed < first + 50; seed++)
    violation = await simulate(seed, { scenario, mutate: MUTANTS[name] });
  expect(violation).toContain(expected);
});

// A known defect: the object stays until the next sweep, and `purged` does not wait for it.
it.failing('deletes a late upload of an erased payload before it reports the purge', async () => {
  for (let seed = 0; seed < 5; seed++)
    expect(await simulate(seed, { scenario: 'late-upload', includesUnreferenced: true })).toBeUndefined();
});
