// The contract's rules for elections and for the transfer of leadership.
import { seededRandom, testSeed } from '../../../../testutils/fixtures/random.ts';
import {
  change,
  changeEntry,
  ELECTION_TICKS,
  entry,
  messagesIn,
  TestCluster,
} from '../../../../testutils/raft/test-cluster.ts';
import {
  appendEntries,
  heartbeat,
  preVote,
  requestVote,
  vote,
} from '../../../../testutils/raft/test-messages.ts';
import { leaderOf } from './state.ts';

const BEST_LOG = { lastLogIndex: 99, lastLogTerm: 1 };

describe('elections', () => {
  test('E1: attempts are evenly spread from one election timeout to just under two', () => {
    const random = seededRandom(testSeed());
    const node = new TestCluster(2).node(1);
    const counts = new Map<number, number>();
    for (let attempt = 0; attempt < 1000; attempt++) {
      let ticks = 1;
      while (node.input({ type: 'tick', random: random.below(1000) / 1000 }).length === 0) ticks++;
      counts.set(ticks, (counts.get(ticks) ?? 0) + 1);
    }
    expect([...counts.keys()].sort()).toEqual([4, 5, 6, 7]);
    for (const count of counts.values()) expect(count).toBeGreaterThan(180);
  });

  test('E1: without a majority of pre-votes, no term or vote changes', () => {
    const cluster = new TestCluster(5);
    cluster.node(1).restartWith([], 3);
    cluster.connectOnly(1, 2);
    cluster.elect(1);
    expect(cluster.sent('PreVoteResponse')).toMatchObject([{ voteGranted: true }]);
    expect([...cluster.nodes.values()].flatMap(({ wal }) => wal.writes)).toEqual([]);
  });

  test('E1: a learner forgets a leader that it no longer hears', () => {
    const learner = TestCluster.led(1, 1).node(2);
    learner.tick(2 * ELECTION_TICKS);
    expect(leaderOf(learner.state)).toBeUndefined();
  });

  test('E2: a vote is granted only once it is durable, even to a repeated request', () => {
    const node = new TestCluster(3).node(2);
    node.restartWith([], 1);
    expect([...node.receive(requestVote()), ...node.receive(requestVote())]).toEqual([]);
    expect(node.flush()).toMatchObject([{ type: 'RequestVoteResponse', voteGranted: true }]);
  });

  test('E2: a candidate asks and counts only once its own vote is durable', () => {
    const cluster = new TestCluster(3);
    const node = cluster.node(2);
    node.isDiskStalled = true;
    cluster.elect(2);
    node.receive(vote());
    node.receive(vote({ from: 3 }));
    node.tick(5 * ELECTION_TICKS);
    expect([node.role, cluster.sent('RequestVote')]).toEqual(['candidate', []]);
    expect(node.flush()).toMatchObject([{ type: 'RequestVote' }, { type: 'RequestVote' }]);
  });

  test.each([preVote, requestVote])(
    'E3: a node with a live leader refuses, and keeps its term (%p)',
    (request) => {
      const cluster = TestCluster.led(3);
      for (const to of [1, 2]) {
        cluster.node(to).tick(ELECTION_TICKS - 1);
        expect(cluster.node(to).receive(request({ from: 3, to, term: 5, ...BEST_LOG }))).toMatchObject([
          { voteGranted: false },
        ]);
        expect(cluster.node(to).state.currentTerm).toBe(1);
      }
      const node = cluster.node(2);
      node.tick();
      const sent = [...node.receive(request({ from: 3, term: 5, ...BEST_LOG })), ...node.flush()];
      expect(sent).toMatchObject([{ voteGranted: true }]);
    },
  );

  test('E4: a learner grants votes, which do not count as such', () => {
    const cluster = new TestCluster(2, 1);
    cluster.node(3).receive(requestVote({ to: 3 }));
    expect(cluster.node(3).flush()).toMatchObject([{ voteGranted: true }]);
    cluster.loses = ({ type, from }) => type === 'RequestVoteResponse' && from === 2;
    cluster.elect(1);
    cluster.node(1).receive(vote({ from: 3, to: 1 }));
    expect(cluster.node(1).role).toBe('candidate');
  });

  test('E5: a node without members answers candidates and leaders', () => {
    const node = new TestCluster(0).add(2);
    node.receive(requestVote());
    expect(node.flush()).toMatchObject([{ voteGranted: true }]);
    node.receive(appendEntries({ entries: [entry(1, 1)] }));
    expect(node.flush()).toMatchObject([{ success: true, matchIndex: 1 }]);
  });

  test('E6: neither a learner nor a non-member campaigns', () => {
    const cluster = new TestCluster(2, 1);
    for (const node of [cluster.node(3), cluster.add(4)]) node.tick(5 * ELECTION_TICKS, 0);
    expect(cluster.history).toEqual([]);
  });

  test('E7: nothing that a removed node sends deposes the leader', () => {
    const cluster = TestCluster.led(3);
    cluster.node(1).propose(change('remove', 3));
    cluster.settle();
    for (const to of [1, 2]) {
      const header = { from: 3, to, term: 9 };
      cluster.post(preVote({ ...header, ...BEST_LOG }));
      cluster.post(requestVote({ ...header, ...BEST_LOG, isTransfer: true }));
      cluster.post(vote(header));
      cluster.post({ type: 'StaleTerm', ...header });
    }
    cluster.post(heartbeat({ from: 3, to: 1, term: 9 }));
    cluster.run();
    cluster.tick(2);
    expect([cluster.node(1).role, cluster.node(2).state.currentTerm]).toEqual(['leader', 1]);
  });

  test('E7: a leader that applies its own removal steps down', () => {
    const cluster = TestCluster.led(3);
    cluster.node(1).propose(change('remove', 1));
    cluster.run();
    expect(cluster.node(1).role).toBe('follower');
    cluster.tick(2 * ELECTION_TICKS);
    expect(cluster.node(2).role).toBe('leader');
  });

  test('E8: a leader steps down after three election timeouts, however many learners answer', () => {
    const cluster = TestCluster.led(3, 2);
    cluster.tick(5 * ELECTION_TICKS);
    cluster.connectOnly(1, 4, 5);
    cluster.tick(3 * ELECTION_TICKS - 1);
    expect(cluster.node(1).role).toBe('leader');
    cluster.tick();
    expect(cluster.node(1).role).toBe('follower');
  });

  test('E8: a member that was just added counts as heard', () => {
    const cluster = TestCluster.led(1);
    const leader = cluster.node(1);
    for (const kind of ['addLearner', 'promote'] as const) {
      leader.propose(change(kind, 2));
      cluster.run();
    }
    cluster.tick(3 * ELECTION_TICKS - 1);
    expect([leader.state.membership.voters, leader.role]).toEqual([[1, 2], 'leader']);
  });

  test('E9: a sole voter elects itself at its start, and after it is deposed', () => {
    const cluster = new TestCluster(1, 1);
    const node = cluster.node(1);
    expect(node.role).toBe('candidate');
    cluster.run();
    node.receive({ type: 'StaleTerm', from: 2, to: 1, term: 5 });
    cluster.run();
    expect([node.role, node.state.currentTerm]).toEqual(['leader', 6]);
  });

  test('E9: a voter elects itself when the other voter leaves', () => {
    const cluster = TestCluster.led(2);
    cluster.node(1).propose(change('remove', 1));
    cluster.run();
    expect(cluster.node(2).role).toBe('leader');
  });

  test('E10: a member whose term has run ahead is brought back', () => {
    const cluster = TestCluster.led(3);
    cluster.node(3).restartWith([1], 9, 1);
    cluster.tick(3 * ELECTION_TICKS);
    for (const { state } of cluster.nodes.values())
      expect(state).toMatchObject({ currentTerm: 10, lastApplied: 2 });
  });

  test('E10: the highest term and the best log do not block each other', () => {
    const cluster = new TestCluster(3);
    cluster.node(1).restartWith([1], 9);
    cluster.node(2).restartWith([1, 2], 2);
    cluster.connectOnly(1, 2);
    cluster.tick(4 * ELECTION_TICKS);
    expect(cluster.node(2).role).toBe('leader');
  });

  test('E11: a new leader appends an empty entry', () => {
    expect(TestCluster.led(3).node(3).wal.log).toMatchObject([{ index: 1, term: 1, kind: 'empty' }]);
  });

  test('E12: a removed leader with the best log does not block the remaining voter', () => {
    const cluster = TestCluster.led(2);
    cluster.node(1).propose(change('remove', 1));
    cluster.node(1).propose();
    cluster.loses = (message) => message.type === 'AppendEntries' && message.prevLogIndex > 1;
    cluster.run();
    expect([cluster.node(1).role, cluster.node(2).state.commitIndex]).toEqual(['follower', 1]);
    cluster.tick(2 * ELECTION_TICKS);
    expect(cluster.node(2).role).toBe('leader');
  });

  test('E12: a voter with the best log learns of its promotion from a candidate', () => {
    const cluster = new TestCluster(3, 1);
    const log = [1, changeEntry(2, 1, change('promote', 4))];
    cluster.node(2).restartWith(log, 2, 2);
    cluster.node(3).restartWith(log, 2, 2);
    cluster.node(4).restartWith([...log, 1], 1, 1);
    cluster.connectOnly(2, 3, 4);
    cluster.tick(6 * ELECTION_TICKS);
    expect(cluster.node(4).role).toBe('leader');
  });

  test('E12: only the very entry is committed, and only in the term of the sender', () => {
    const node = new TestCluster(3).node(2);
    node.restartWith([1, changeEntry(2, 1, change('remove', 3))], 1);
    node.receive(preVote({ term: 4, lastLogIndex: 2, lastLogTerm: 2, committed: { index: 2, term: 2 } }));
    expect(node.state).toMatchObject({ currentTerm: 1, commitIndex: 0 });
    node.receive(preVote({ term: 4, lastLogIndex: 2, lastLogTerm: 1, committed: { index: 2, term: 1 } }));
    expect(node.state).toMatchObject({ currentTerm: 4, commitIndex: 2 });
  });
});

describe('leadership transfer', () => {
  test('T1: the leader refuses proposals, updates the target, and has it campaign at once', () => {
    const cluster = TestCluster.led(3);
    const leader = cluster.node(1);
    cluster.connectOnly(1, 3);
    leader.propose();
    cluster.settle();
    cluster.heal();
    expect(messagesIn(leader.input({ type: 'transfer', target: 2 }))).toEqual([]);
    expect([leader.propose(), leader.propose(change('update', 1))]).toEqual(['transferring', 'transferring']);
    leader.tick();
    cluster.run();
    expect([cluster.node(2).role, cluster.node(2).terms]).toEqual(['leader', [1, 1, 2]]);
    expect(cluster.sent('PreVote')).toEqual([]);
  });

  test('T1: a voter that has not heard of its promotion succeeds', () => {
    const cluster = TestCluster.led(2, 1);
    cluster.loses = (message) => message.type === 'AppendEntries' && message.entries.length === 0;
    cluster.node(1).propose(change('promote', 3));
    cluster.run();
    expect(cluster.node(3).state.membership.learners).toEqual([3]);
    cluster.node(1).input({ type: 'transfer', target: 3 });
    cluster.run();
    expect(cluster.node(3).role).toBe('leader');
  });

  test('T1: a lost TimeoutNow is repeated', () => {
    const cluster = TestCluster.led(3);
    cluster.node(1).input({ type: 'transfer', target: 2 });
    cluster.network = [];
    cluster.tick();
    expect(cluster.node(2).role).toBe('leader');
  });

  test('T2: a transfer ends after an election timeout, and its late TimeoutNow is ignored', () => {
    const cluster = TestCluster.led(3);
    const leader = cluster.node(1);
    cluster.loses = ({ type }) => type === 'TimeoutNow';
    leader.input({ type: 'transfer', target: 2 });
    cluster.tick(ELECTION_TICKS - 1);
    leader.input({ type: 'transfer', target: 2 });
    expect(leader.propose()).toBe('transferring');
    cluster.tick();
    expect(leader.propose()).toBeUndefined();
    cluster.run();
    cluster.node(2).receive(cluster.sent('TimeoutNow')[0]!);
    expect(cluster.node(2).role).toBe('follower');
  });

  test('T2: a transfer ends when its target is removed', () => {
    const cluster = TestCluster.led(3);
    cluster.connectOnly(1, 2);
    cluster.node(1).propose(change('remove', 3));
    cluster.node(1).input({ type: 'transfer', target: 3 });
    cluster.run();
    expect(cluster.node(1).leader.transfer).toBeUndefined();
  });

  test('T2: a voter replaces a transfer, the leader cancels it, and others have no effect', () => {
    const node = TestCluster.led(3, 1).node(1);
    const targets = [4, 2, 4, 9, 3, 1].map((target) => {
      node.input({ type: 'transfer', target });
      return node.leader.transfer?.target;
    });
    expect(targets).toEqual([undefined, 2, 2, 2, 3, undefined]);
  });
});
