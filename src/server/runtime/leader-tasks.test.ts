// Leader tasks against a fake log that records calls.
import { applyRecord } from '../../../testutils/fixtures/records.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { nativeHash } from '../../core/crypto/hash-node.ts';
import { QedError } from '../../core/base/errors.ts';
import { type MemberStatus } from '../consensus/cluster-engine.ts';
import { type StateMachine } from '../state/state-machine.ts';
import { openStateMachine } from '../state/open-state-machine.ts';
import { openMemoryStore } from '../storage/memory.ts';
import { startLeaderTasks, type LeaderTasks, type LeaderTasksOptions } from './leader-tasks.ts';
import { TABLES } from '../administration/tables.ts';

interface Fixture {
  role: 'leader' | 'follower';
  isStuck: boolean;
  looks: number;
  /** The state digest that both peers return, if any. */
  theirs: Uint8Array | undefined;
  readonly submitted: Uint8Array[];
  readonly transfers: number[];
  readonly failures: unknown[];
  readonly divergences: QedError[];
}

const memberOf = (nodeId: string, at: number): MemberStatus => ({
  id: at + 1,
  nodeId,
  nodeKey: new Uint8Array(32),
  raftAddr: 'x:1',
  httpAddr: 'x:2',
  mgmtAddr: 'x:3',
  isVoter: true,
  isLeader: at === 0,
  roundTripMs: undefined,
  matchIndex: undefined,
});

const opened: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const close of opened.splice(0).reverse()) await close();
});

const status = { routeId: '1/1', term: 1, committed: 0, behind: 0, alarm: undefined, failure: undefined };

async function waitForTicks(at: Fixture): Promise<void> {
  const looks = at.looks + 3;
  await until('the task has run', () => at.looks >= looks);
}

async function start(fixture: Fixture): Promise<{ tasks: LeaderTasks; state: StateMachine }> {
  const state = await openStateMachine({ tables: TABLES, store: openMemoryStore(), hash: nativeHash });
  const members = ['a', 'b', 'c'].map(memberOf);
  const engine: LeaderTasksOptions['engine'] = {
    submit: (record) => fixture.submitted.push(record) > 0,
    members: () => members,
    peers: () =>
      ['b', 'c'].map((nodeId) => ({
        nodeId,
        fetch: () => (fixture.theirs ? Promise.resolve(fixture.theirs) : Promise.reject(new Error('down'))),
      })),
    resign() {
      fixture.transfers.push(performance.now());
      if (fixture.transfers.length < 2) return Promise.reject(new QedError('no-leader', 'not now'));
      fixture.role = 'follower';
      return Promise.resolve();
    },
    status() {
      fixture.looks += 1;
      return { ...status, role: fixture.role, isLeader: fixture.role === 'leader' };
    },
  };
  const tasks = startLeaderTasks({
    engine,
    state,
    isStuck: () => fixture.isStuck,
    onDivergence: (divergence) => void fixture.divergences.push(divergence),
    onFailure: (error) => void fixture.failures.push(error),
    compareMs: 5,
  });
  opened.push(() => state.close(), tasks.close);
  return { tasks, state };
}

function fixture(): Fixture {
  const notes = { submitted: [], transfers: [], failures: [], divergences: [] };
  return { role: 'leader', isStuck: false, looks: 0, theirs: undefined, ...notes };
}

const add = (state: StateMachine, index: number) =>
  applyRecord(state, index, {
    time: 1000,
    requests: [{ key: undefined, eventDigests: new Uint8Array(32).fill(index) }],
  });

it('triggers one comparison after the log grows', async () => {
  const at = fixture();
  const { tasks, state } = await start(at);
  await add(state, 1);
  await until('the first comparison', () => at.submitted.length === 1);
  await add(state, 2);
  await until('the next comparison', () => at.submitted.length === 2);
  await waitForTicks(at);
  expect(at.submitted).toHaveLength(2);
  tasks.requestComparison();
  await until('the requested comparison runs', () => at.submitted.length === 3);
  expect(at.failures).toEqual([]);
});

it('does nothing as follower', async () => {
  const at = fixture();
  at.role = 'follower';
  at.isStuck = true;
  const { state } = await start(at);
  await add(state, 1);
  await waitForTicks(at);
  expect([at.submitted, at.transfers]).toEqual([[], []]);
});

it('steps down and reports divergence when it is in the minority', async () => {
  const at = fixture();
  at.theirs = new Uint8Array(32).fill(9);
  const { state } = await start(at);
  await add(state, 1);
  await until('it has noticed', () => at.divergences.length > 0);
  expect(at.divergences[0]?.code).toBe('diverged');
  expect(at.submitted).toEqual([]);
  expect(at.transfers.length).toBeGreaterThan(0);
});

it('retries leadership transfer while it cannot apply records', async () => {
  const at = fixture();
  await start(at);
  at.isStuck = true;
  await until('leadership is transferred', () => at.role === 'follower');
  expect(at.transfers).toHaveLength(2);
  expect(at.failures).toHaveLength(1);
});
