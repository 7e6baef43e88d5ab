// A few simulated runs. sim.extended.test.ts has more seeds, and the mutants.
import { failDuringCatchUp } from './catch-ups.ts';
import { joinWithLateRequests } from './joins.ts';
import { delayResponses, floodLeader, loseDisk, stallDisk } from './situations.ts';
import { describeFailure, simulate } from './simulate.ts';

describe('a simulated cluster', () => {
  it.each([2])('preserves its invariants for seed %d', async (seed) => {
    const outcome = await simulate(seed);
    if (outcome.failure !== undefined) throw new Error(await describeFailure(outcome));
  });

  it.each([
    ['bounds what a leader holds and sends', floodLeader],
    ['stops a member that has lost its disk', loseDisk],
    ['starts no campaign with a change that is not stored', stallDisk],
    ['ignores the responses of an earlier term', delayResponses],
    ['keeps its members when requests to join are late', joinWithLateRequests],
    ['appends with a majority after the leader fails during a catch-up', failDuringCatchUp],
  ])('%s', async (_, scenario) => {
    expect((await simulate(1, {}, false, scenario)).failure).toBeUndefined();
  });

  it('is deterministic for a given seed', async () => {
    const a = await simulate(7, {}, true);
    const b = await simulate(7, {}, true);
    expect(a).toEqual(b);
    expect(a.trace.length).toBeGreaterThan(100);
  });
});
