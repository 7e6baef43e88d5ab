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
