// Followers learn and apply records late, but only while nothing waits for them. All timers are
// stopped here, so whatever depended on a delay or a heartbeat would never finish.
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { nodeClock } from '../../../core/base/clock.ts';
import { type TestNode } from '../../../../testutils/fixtures/test-node.ts';
import { add, closeAll, isCaughtUp, startThree, type TestMember } from '../node-cluster.suite.ts';

const { after } = nodeClock;
/** The timers that have expired while they were stopped. */
let overdue: Set<() => void> | undefined;
let leader: TestMember;
let member: TestMember;
let follower: TestNode;

function resumeTimers(): void {
  const expired = overdue ?? [];
  overdue = undefined;
  for (const run of expired) run();
}

function stoppableAfter(ms: number, callback: () => void): () => void {
  const run = (): void => callback();
  const cancel = after(ms, () => (overdue ? overdue.add(run) : run()));
  return () => {
    cancel();
    overdue?.delete(run);
  };
}

beforeAll(async () => {
  Object.assign(nodeClock, { after: stoppableAfter });
  const members = await startThree();
  await until('all are ready', () => members.every(isCaughtUp));
  overdue = new Set();
  leader = members.find(({ opened }) => opened!.engine.status().isLeader)!;
  member = members.find((one) => one !== leader)!;
  follower = member.opened!;
});

afterAll(async () => {
  resumeTimers();
  Object.assign(nodeClock, { after });
  await closeAll();
});

/** Leaves the follower with one record that it has not applied, and one that is not announced. */
async function fallBehind(): Promise<number> {
  await add(leader);
  await follower.node.reader.linearize();
  await add(leader);
  const { versionFirst } = await add(leader);
  await until(
    'the follower knows of a commit',
    () => follower.engine.status().committed > follower.state.position,
  );
  expect(follower.node.reader.version).toBe(versionFirst - 2);
  return versionFirst;
}

it('does not delay a linearizable read', async () => {
  const version = await fallBehind();
  await follower.node.reader.linearize();
  expect(follower.node.reader.version).toBe(version);
});

it('does not delay a cosignature', async () => {
  await fallBehind();
  const { checkpoints, reader } = leader.opened!.node;
  const { nodeId } = follower.node.identity;
  const line = await checkpoints.cosigning.request(nodeId, reader.latest().signedSnapshot.checkpoint);
  expect(line).toContain(nodeId);
});

it('does not delay a forwarded append', async () => {
  const version = await fallBehind();
  expect((await add(member)).versionFirst).toBe(version + 1);
});

it('applies everything once the delays have passed', async () => {
  const version = await fallBehind();
  resumeTimers();
  await until('the follower has caught up', () => follower.node.reader.version === version);
});
