// A few simulated runs. sim.extended.test.ts has more seeds, and the mutants.
import { describeFailure, simulate } from './simulate.ts';

describe('a simulated cluster', () => {
  it.each([2])('preserves its invariants for seed %d', async (seed) => {
    const outcome = await simulate(seed);
    if (outcome.failure !== undefined) throw new Error(await describeFailure(outcome));
  });

  it('is deterministic for a given seed', async () => {
    const a = await simulate(7, {}, true);
    const b = await simulate(7, {}, true);
    expect(a).toEqual(b);
    expect(a.trace.length).toBeGreaterThan(100);
  });
});
