// The scenarios within their small bounds, and the explorer's own guarantees.
import { step } from '../../../src/server/consensus/raft/step.ts';
import { acknowledgesEarly, appliesUncommitted, grantsUnstoredVote, type Step } from '../faulty-steps.ts';
import { entry, TestCluster } from '../test-cluster.ts';
import type { Bounds } from './bounds.ts';
import { judge } from './judge.ts';
import { nodeOf } from './node.ts';
import { copyOf, Interner } from './plain-data.ts';
import { findViolation, viewOf } from './properties.ts';
import { SCENARIOS, type Scenario } from './scenarios.ts';
import { explore, type Task } from './search.ts';

const LIMITS = { states: 200_000, seconds: Infinity };
const named = (name: string): Scenario => SCENARIOS.find((scenario) => scenario.name === name)!;
const election = named('election');

describe.each(SCENARIOS)('$name', (scenario) => {
  test('is safe within the small bounds, reaches its goals, and finds its mutant', () => {
    expect(judge(scenario, scenario.small, LIMITS).problems).toEqual([]);
  });

  test('allows a crash within the full bounds', () => {
    expect(scenario.full.crashes?.[0]).toBeGreaterThan(0);
  });
});

describe('the explorer', () => {
  const pair: Task = { prepare: () => TestCluster.led(2), goals: {} };
  const oneRecord: Bounds = {
    requests: [[1, { type: 'propose', record: Uint8Array.of(1) }]],
    slowDisks: [1, 2],
    rounds: 0,
  };

  test.each([
    ['states', { ...LIMITS, states: 10 }],
    ['time', { ...LIMITS, seconds: 0 }],
  ])('fails a run that the limit of %s cuts short', (limit, limits) => {
    const [problem] = judge(election, election.small, limits).problems;
    expect(problem).toBe(`the real core: NOT exhaustive, cut short by the limit of ${limit}`);
  });

  test('fails a run that misses a goal and the mutant', () => {
    expect(judge(election, { ...election.small, timeouts: [1, [1]] }, LIMITS).problems).toEqual([
      expect.stringMatching(/^a goal is not reached/),
      'forgetsVote must violate election safety: exhaustive, no violation',
    ]);
  });

  test('loses pending writes in a crash, and shows the way to the violation', () => {
    const { ending } = explore(election, election.small, grantsUnstoredVote, LIMITS);
    expect(ending).toMatchObject({ property: 'election safety' });
    const trace = ending.kind === 'violated' ? ending.trace.join('\n') : '';
    expect(trace).toMatch(/to 2: RequestVote .*2: crash.*to 2: RequestVote .*is leader in term 1/s);
    expect(trace).not.toContain('2: written');
  });

  test('delivers a message twice', () => {
    const failsOnDuplicate: Step = (state, wal, input) => {
      const entries = input.type === 'receive' && 'entries' in input.message ? input.message.entries : [];
      if (entries[0]?.index === state.log.lastIndex) throw new Error('a duplicate');
      return step(state, wal, input);
    };
    const { ending } = explore(pair, oneRecord, failsOnDuplicate, LIMITS);
    expect(ending).toMatchObject({ property: 'no exception', detail: 'a duplicate' });
  });

  test.each(Object.entries({ acknowledgesEarly, appliesUncommitted }))(
    'notices that %s commits what a crash can lose',
    (_, faulty) => {
      expect(explore(pair, oneRecord, faulty, LIMITS).ending).toMatchObject({ property: 'durability' });
    },
  );

  test('notices logs that share a position, but differ before it', () => {
    const cluster = new TestCluster(2);
    cluster.node(1).restartWith([entry(1, 1), entry(2, 3)], 3);
    cluster.node(2).restartWith([entry(1, 2), entry(2, 3)], 3);
    const nodes = [...cluster.nodes.values()].map(({ state, wal }) => viewOf(nodeOf(state, wal)));
    const history = { leaders: [], committed: [], memberships: [cluster.founders], reads: [] };
    expect(findViolation(history, nodes)?.property).toBe('log matching');
  });

  test('tells apart values with equal hashes', () => {
    const interner = new Interner<unknown>();
    const values = [{ a: 'x' }, { a: 'y' }, { b: 'x' }, new Map([[1, 5]]), new Map([[2, 5]]), [5]];
    expect([...values, ...copyOf(values)].map((value) => interner.idOf(value)).join('')).toBe('012345012345');
  });
});
