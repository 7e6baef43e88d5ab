// The contract's rules for proposals and reads.
import { change, messagesIn, MIB, TestCluster } from '../../../../testutils/raft/test-cluster.ts';
import { MAX_WAITING_READS } from './reads.ts';

describe('proposals', () => {
  test('P1: a follower and a learner forward a record to the leader', () => {
    const cluster = TestCluster.led(2, 1);
    for (const id of [2, 3]) expect(cluster.node(id).propose(Uint8Array.of(id))).toBeUndefined();
    cluster.run();
    expect(cluster.node(1).wal.log.map(({ data }) => [...data])).toEqual([[], [2], [3]]);
  });

  test('P1: a record is refused without a leader, or with an impossible size', () => {
    expect(new TestCluster(3).node(1).propose()).toBe('no-leader');
    const leader = TestCluster.led(1).node(1);
    for (const size of [0, 4 * MIB + 1]) expect(leader.propose(new Uint8Array(size))).toBe('invalid');
  });

  test('P1: a record travels one hop, a change none, and the record of a non-member is dropped', () => {
    const cluster = TestCluster.led(3);
    const record = Uint8Array.of(1);
    expect(cluster.node(2).propose(change('update', 2))).toBe('not-leader');
    cluster.node(2).receive({ type: 'ForwardRecord', from: 3, to: 2, record });
    cluster.node(1).receive({ type: 'ForwardRecord', from: 9, to: 1, record });
    expect(cluster.history).toEqual([]);
  });
});

describe('reads', () => {
  test.each([1, 2, 4])('P2: node %i gets the commit index, without a tick', (id) => {
    const cluster = TestCluster.led(3, 1);
    cluster.node(1).propose();
    cluster.run();
    cluster.node(id).read();
    cluster.run();
    expect(cluster.node(id).readIndexes).toEqual([2]);
  });

  test('P2: a new leader answers only after it has committed an entry of its term', () => {
    const cluster = TestCluster.led(3);
    cluster.node(1).propose();
    cluster.run();
    cluster.loses = ({ type, to }) => to === 1 || type === 'AppendEntries';
    cluster.elect(2);
    cluster.node(2).read();
    cluster.run();
    expect([cluster.node(2).state.commitIndex, cluster.node(2).readIndexes]).toEqual([1, []]);
    cluster.heal();
    cluster.tick();
    expect(cluster.node(2).readIndexes).toEqual([3]);
  });

  test('P2: neither earlier heartbeats nor learners confirm the leadership', () => {
    const cluster = TestCluster.led(3, 2);
    const leader = cluster.node(1);
    leader.tick();
    const earlier = cluster.network.splice(0);
    leader.read();
    cluster.network = earlier;
    cluster.run();
    cluster.connectOnly(1, 4, 5);
    cluster.tick();
    expect(leader.readIndexes).toEqual([]);
    cluster.heal();
    cluster.tick();
    expect(leader.readIndexes).toEqual([1]);
  });

  test('P2: a deposed leader answers no read', () => {
    const cluster = TestCluster.led(3);
    cluster.connectOnly(2, 3);
    cluster.elect(2);
    cluster.heal();
    cluster.node(1).read();
    cluster.run();
    expect([cluster.node(1).readIndexes, cluster.node(1).role]).toEqual([[], 'follower']);
  });

  test('P2: a sole voter answers at once, without messages', () => {
    const node = TestCluster.led(1, 1).node(1);
    expect([messagesIn(node.read()), node.readIndexes]).toEqual([[], [1]]);
  });

  test('P3: the answer has the name of the read', () => {
    const cluster = TestCluster.led(3);
    const readId = Uint8Array.from({ length: 16 }, (_, at) => at);
    cluster.node(2).input({ type: 'read', readId });
    cluster.run();
    expect(cluster.node(2).actions).toContainEqual({ type: 'answerRead', readId, readIndex: 1 });
  });

  test('P3: the leader drops reads beyond its limit', () => {
    const cluster = TestCluster.led(2);
    for (let i = 0; i <= MAX_WAITING_READS; i++) cluster.node(1).read();
    cluster.run();
    expect(cluster.node(1).readIndexes.length).toBe(MAX_WAITING_READS);
  });
});
