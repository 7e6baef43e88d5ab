// Simulates clusters under faults. No seed may violate an invariant, and every mutant must.
import { failDuringCatchUp } from './catch-ups.ts';
import { joinWithLateRequests } from './joins.ts';
import { changeMembers } from './membership.ts';
import { find, mutants } from './mutants.ts';
import { describeFailure, simulate, sumUp, type Outcome } from './simulate.ts';
import { seedCount } from '../fixtures/seeds.ts';

const BATCH = 10;
const BATCHES = seedCount(2);
/** Every mutant is detected within this many seeds. `npm run chaos sim` runs thousands. */
const MUTANT_SEEDS = 600;
/** The search for a rare fault computes for minutes on a slow, busy machine. */
const MUTANT_TIMEOUT_MS = 2_000 * MUTANT_SEEDS;

const outcomes: Outcome[] = [];

describe('a simulated cluster', () => {
  const firsts = Array.from({ length: BATCHES }, (_, batch) => 1 + batch * BATCH);
  it.each(firsts)(`preserves its invariants for ${BATCH} seeds from %d`, async (first) => {
    for (let seed = first; seed < first + BATCH; seed += 1) {
      const outcome = await simulate(seed);
      outcomes.push(outcome);
      if (outcome.failure !== undefined) throw new Error(await describeFailure(outcome));
    }
  });

  it('elects a leader with any majority after membership changes', async () => {
    const runs: Outcome[] = [];
    for (let seed = 1; seed <= BATCH; seed += 1) {
      const outcome = await simulate(seed, {}, false, changeMembers);
      if (outcome.failure !== undefined) throw new Error(await describeFailure(outcome));
      runs.push(outcome);
    }
    const fromGuests = ['RequestVote', 'AppendEntries', 'InstallSnapshot'].map(
      (type) => `${type} from a guest`,
    );
    expect(fromGuests.filter((what) => !sumUp(runs).has(what))).toEqual([]);
  });

  it.each([
    ['keeps its members when requests to join are late', joinWithLateRequests, 'late join request'],
    ['appends after the leader fails during a catch-up', failDuringCatchUp, 'import ahead of a peer'],
  ])('%s', async (_, scenario, event) => {
    const runs: Outcome[] = [];
    for (let seed = 1; seed <= BATCHES * BATCH; seed += 1) {
      const outcome = await simulate(seed, {}, false, scenario);
      if (outcome.failure !== undefined) throw new Error(await describeFailure(outcome));
      runs.push(outcome);
    }
    expect([...sumUp(runs).keys()]).toContain(event);
  });

  it('exercises every kind of event', () => {
    const sum = sumUp(outcomes);
    const often = ['elections', 'acknowledged', 'partition', 'cutOneWay', 'skewClock', 'transferLeadership'];
    const atAll = ['caught up', 'unsynced writes lost', 'store-failed', 'outcome-unknown', 'repeated'];
    const missing = [
      ...often.filter((what) => (sum.get(what) ?? 0) < outcomes.length),
      ...atAll.filter((what) => !sum.has(what)),
    ];
    expect(missing).toEqual([]);
  });
});

describe('the simulator finds a member that', () => {
  it.each(mutants.map((mutant) => [mutant.name, mutant] as const))(
    '%s',
    async (_, mutant) => {
      expect(await find(mutant, MUTANT_SEEDS)).toBeDefined();
    },
    MUTANT_TIMEOUT_MS,
  );
});
