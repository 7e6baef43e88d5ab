// Random schedules of every input and fault, on small clusters whose membership keeps changing.
// The test cluster checks elections and applied entries. This file adds reads, M4 and progress.
import { seededRandom, type Random } from '../../../../testutils/fixtures/random.ts';
import { seedList } from '../../../../testutils/fixtures/seeds.ts';
import { MemoryWal } from '../../../../testutils/raft/memory-wal.ts';
import { change, TestCluster, type TestNode } from '../../../../testutils/raft/test-cluster.ts';
import { assert } from '../../../core/base/errors.ts';
import { isMember } from './membership.ts';

function proposeSomeChange(cluster: TestCluster, node: TestNode, random: Random): void {
  const { voters, learners } = node.state.membership;
  const id = cluster.nodes.size + 1;
  if (learners.length > 0) node.propose(change('promote', random.pick(learners)));
  else if (random.below(5) < voters.length - 1) node.propose(change('remove', random.pick(voters)));
  else if (node.propose(change('addLearner', id)) === undefined)
    cluster.add(id, new MemoryWal(cluster.founders));
}

function runFaults(seed: number): TestCluster {
  const random = seededRandom(seed);
  const cluster = TestCluster.led(1 + random.below(4));
  /** The highest commit index at the time of each read. */
  const floors: number[] = [];
  let committed = 0;
  for (let i = 0; i < 3000; i++) {
    const { network } = cluster;
    const nodes = [...cluster.nodes.values()];
    const node = random.pick(nodes);
    const leader = nodes.find(({ role }) => role === 'leader') ?? node;
    const roll = random.below(100);
    if (roll < 55 && network.length > 0) {
      const at = random.chance(0.8) ? 0 : random.below(network.length);
      const message = network[at]!;
      if (random.chance(0.95)) network.splice(at, 1);
      if (random.chance(0.9)) cluster.node(message.to).receive(message);
    } else if (roll < 78) {
      nodes.find(({ wal }) => wal.pending.length > 0 && random.chance(0.5))?.wal.completeWrite();
    } else if (roll < 86) node.tick(1, random.below(100) / 100);
    else if (roll < 89) node.propose();
    else if (roll < 93) proposeSomeChange(cluster, leader, random);
    else if (roll < 96) {
      const readId = new Uint8Array(16);
      new DataView(readId.buffer).setUint32(0, floors.push(committed) - 1);
      node.input({ type: 'read', readId });
    } else if (roll < 97) node.restart();
    else if (roll < 98) node.wal.compact();
    else if (roll < 99) leader.input({ type: 'transfer', target: node.id });
    else leader.input({ type: 'disconnected', id: node.id });

    for (const { state, wal } of nodes) {
      committed = Math.max(committed, state.commitIndex);
      const previous = wal.log.filter(({ kind }) => kind === 'change').at(-2);
      assert((previous?.index ?? 0) <= wal.commitIndex, 'M4 is violated');
      assert(state.role.kind === 'follower' || state.log.changes.length <= 1, 'a membership is too old');
    }
  }
  for (const action of [...cluster.nodes.values()].flatMap(({ actions }) => actions)) {
    if (action.type !== 'answerRead') continue;
    assert(action.readIndex >= floors[Buffer.from(action.readId).readUInt32BE()]!, 'a read is stale');
  }
  return cluster;
}

test.each(seedList(20))('E10: seed %i stays safe, and recovers when the faults end', (seed) => {
  const cluster = runFaults(seed);
  cluster.tick(60);
  const leader = [...cluster.nodes.values()].find(({ role }) => role === 'leader')!;
  expect(leader.propose()).toBeUndefined();
  cluster.settle();
  const { membership, log } = leader.state;
  for (const { id, state } of cluster.nodes.values()) {
    if (isMember(membership, id)) expect(state).toMatchObject({ lastApplied: log.lastIndex, membership });
  }
});
