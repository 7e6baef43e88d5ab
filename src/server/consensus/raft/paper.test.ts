// The rules of the Raft paper's figure 2 (R1), and the scenarios of its figures 7 and 8.
import { entry, TestCluster, type TestNode } from '../../../../testutils/raft/test-cluster.ts';
import { appendEntries, heartbeat, requestVote, vote } from '../../../../testutils/raft/test-messages.ts';
import { entryAt, termAt } from './log.ts';
import { leaderOf } from './state.ts';

/** Node 2 of three voters, with records of these terms. */
function follower(terms: number[], currentTerm: number, commitIndex = 0): TestNode {
  const node = new TestCluster(3).node(2);
  node.restartWith(terms, currentTerm, commitIndex);
  return node;
}

/** Node 2 of five voters, whose requests for votes in term 1 have left. */
function candidate(): TestNode {
  const cluster = new TestCluster(5);
  cluster.campaign(2);
  cluster.run(() => cluster.sent('RequestVote').length > 0);
  return cluster.node(2);
}

describe('figure 2: state', () => {
  test('currentTerm, votedFor and the log survive a crash', () => {
    const node = follower([], 0);
    node.receive(requestVote({ term: 4 }));
    node.receive(appendEntries({ term: 4, entries: [entry(1, 4)] }));
    node.flush();
    node.restart();
    expect(node.state).toMatchObject({ currentTerm: 4, votedFor: 1 });
    expect(node.terms).toEqual([4]);
  });

  test('a new leader starts nextIndex after its log, and matchIndex at 0', () => {
    const cluster = TestCluster.led(3);
    cluster.connectOnly(2, 3);
    cluster.elect(2);
    expect(cluster.node(2).peer(1)).toMatchObject({ nextIndex: 2, matchIndex: 0 });
  });

  test('the log reads as one, whether an entry is compacted, durable or pending', () => {
    const node = follower([1, 2, 3], 4, 2);
    node.wal.compact();
    node.receive(appendEntries({ term: 4, prevLogIndex: 3, prevLogTerm: 3, entries: [entry(4, 4)] }));
    const indexes = [1, 2, 3, 4, 5];
    expect(indexes.map((index) => termAt(node.state, node.wal, index) ?? '-')).toEqual(['-', 2, 3, 4, '-']);
    expect(indexes.map((index) => entryAt(node.state, node.wal, index)?.term ?? '-').join('')).toBe('--34-');
  });
});

describe('figure 2: AppendEntries', () => {
  test('1: a request of an old term is refused', () => {
    const node = follower([], 2);
    expect(node.receive(appendEntries({ entries: [entry(1, 1)] }))).toEqual([
      { type: 'StaleTerm', from: 2, to: 1, term: 2 },
    ]);
    expect(node.terms).toEqual([]);
  });

  test.each([
    [3, 1],
    [2, 2],
  ])('2: a request is refused without an entry at index %i of term %i', (prevLogIndex, prevLogTerm) => {
    const node = follower([1, 1], 2);
    const entries = [entry(prevLogIndex + 1, 2)];
    const sent = node.receive(
      appendEntries({ term: 2, prevLogIndex, prevLogTerm, entries, leaderCommit: 2 }),
    );
    expect(sent).toMatchObject([{ type: 'AppendEntriesResponse', success: false, matchIndex: 0 }]);
    expect([node.terms, node.state.commitIndex]).toEqual([[1, 1], 0]);
  });

  test('3: a conflicting entry is deleted with all that follow it', () => {
    const node = follower([1, 1, 1, 1], 2);
    node.receive(appendEntries({ term: 2, entries: [entry(1, 1), entry(2, 2)] }));
    node.flush();
    expect(node.wal.log).toEqual([entry(1, 1), entry(2, 2)]);
  });

  test('3: a committed entry is never deleted', () => {
    const node = follower([1, 1], 2, 2);
    const request = appendEntries({ term: 2, entries: [entry(1, 1), entry(2, 2)] });
    expect(() => node.receive(request)).toThrow('contradicts a committed entry');
  });

  test('4: only new entries are appended, and a late request deletes nothing', () => {
    const node = follower([1], 1);
    node.receive(appendEntries({ entries: [entry(1, 1), entry(2, 1), entry(3, 1)] }));
    node.receive(appendEntries({ entries: [entry(1, 1), entry(2, 1)] }));
    expect(node.wal.writes.map(({ entries }) => entries)).toEqual([[entry(2, 1), entry(3, 1)]]);
    expect(node.terms).toEqual([1, 1, 1]);
  });

  test('5: commitIndex rises to the lower of leaderCommit and the last new entry', () => {
    const node = follower([1, 1, 1], 2);
    const commitAfter = (prevLogIndex: number, leaderCommit: number): number => {
      node.receive(appendEntries({ term: 2, prevLogIndex, prevLogTerm: 1, leaderCommit }));
      return node.state.commitIndex;
    };
    expect([commitAfter(2, 1), commitAfter(2, 9), commitAfter(1, 0)]).toEqual([1, 2, 2]);
  });
});

describe('figure 2: RequestVote', () => {
  test('1: a request of an old term is refused', () => {
    const node = follower([], 2);
    expect(node.receive(requestVote())).toMatchObject([{ type: 'StaleTerm', term: 2 }]);
    expect(node.state.votedFor).toBeUndefined();
  });

  test('2: one candidate gets the vote of a term, as often as it asks', () => {
    const node = follower([], 0);
    node.receive(requestVote());
    expect(node.flush()).toMatchObject([{ to: 1, voteGranted: true }]);
    expect(node.receive(requestVote({ from: 3 }))).toMatchObject([{ to: 3, voteGranted: false }]);
    expect(node.receive(requestVote())).toMatchObject([{ to: 1, voteGranted: true }]);
  });

  test.each([
    [2, 2, true],
    [3, 2, true],
    [1, 3, true],
    [1, 2, false],
    [9, 1, false],
  ])(
    '2: against 2 entries of term 2, index %i of term %i wins: %s',
    (lastLogIndex, lastLogTerm, voteGranted) => {
      const node = follower([2, 2], 2);
      const sent = [...node.receive(requestVote({ term: 4, lastLogIndex, lastLogTerm })), ...node.flush()];
      expect(sent).toMatchObject([{ voteGranted }]);
    },
  );
});

describe('figure 2: all servers', () => {
  test('committed entries are applied', () => {
    const node = follower([1, 1, 1], 1);
    node.receive(heartbeat({ prevLogIndex: 3, prevLogTerm: 1, leaderCommit: 2 }));
    expect([node.state.lastApplied, node.wal.snapshot().index]).toEqual([2, 2]);
  });

  test.each([
    heartbeat({ from: 2, to: 1, term: 5 }),
    { type: 'StaleTerm', from: 2, to: 1, term: 5 } as const,
  ])('a higher term in a $type makes a follower without a vote', (message) => {
    const node = TestCluster.led(3).node(1);
    node.receive(message);
    node.flush();
    expect([node.role, node.wal.currentTerm, node.wal.votedFor]).toEqual(['follower', 5, undefined]);
  });
});

describe('figure 2: followers and candidates', () => {
  test.each([heartbeat(), requestVote()])('a $type restarts the election timer', (message) => {
    const node = follower([], 0);
    node.tick(6);
    node.receive(message);
    node.tick(6);
    expect(node.role).toBe('follower');
  });

  test('a candidate raises its term, votes for itself, and asks every other voter', () => {
    const node = candidate();
    expect(node.wal).toMatchObject({ currentTerm: 1, votedFor: 2 });
    const asked = node.actions.flatMap((a) =>
      a.type === 'send' && a.message.type === 'RequestVote' ? [a.message.to] : [],
    );
    expect(asked).toEqual([1, 3, 4, 5]);
  });

  test('a majority of distinct votes makes a leader', () => {
    const node = candidate();
    for (const response of [vote(), vote(), vote({ from: 3, voteGranted: false })]) node.receive(response);
    expect(node.role).toBe('candidate');
    node.receive(vote({ from: 4 }));
    expect(node.role).toBe('leader');
  });

  test('a candidate follows the leader of its term, and keeps its vote', () => {
    const node = candidate();
    node.receive(appendEntries());
    expect([leaderOf(node.state), node.state.votedFor]).toEqual([1, 2]);
  });

  test('a candidate that times out starts again', () => {
    const node = candidate();
    node.tick(7);
    expect(node.role).toBe('preCandidate');
  });
});

describe('figure 2: leaders', () => {
  test('a new leader sends heartbeats at once', () => {
    const node = candidate();
    node.receive(vote());
    expect(node.receive(vote({ from: 3 }))).toMatchObject(
      [1, 3, 4, 5].map((to) => ({ type: 'Heartbeat', to })),
    );
  });

  test('a record is committed by a majority, and not by half', () => {
    const cluster = TestCluster.led(4);
    const leader = cluster.node(1);
    cluster.connectOnly(1, 2);
    leader.propose();
    cluster.run();
    expect(leader.peer(2)).toMatchObject({ nextIndex: 3, matchIndex: 2 });
    expect(leader.state.commitIndex).toBe(1);
    cluster.connectOnly(1, 3);
    cluster.tick();
    expect(leader.state.lastApplied).toBe(2);
  });
});

test('figure 7: the leader of term 8 makes every log equal to its own', () => {
  const logs = ['1114455666', '111445566', '1114', '11144556666', '111445566677', '1114444', '11122233333'];
  const cluster = new TestCluster(7);
  for (const [at, log] of logs.entries()) cluster.node(at + 1).restartWith(Array.from(log, Number), 7);
  cluster.elect(1);
  const voters = cluster.sent('RequestVoteResponse').filter(({ voteGranted }) => voteGranted);
  expect(voters.map(({ from }) => from)).toEqual([2, 3, 6, 7]);
  for (const node of cluster.nodes.values()) {
    expect([node.terms.join(''), node.state.lastApplied]).toEqual(['11144556668', 11]);
  }
});

describe('figure 8', () => {
  /** Part (c): S1 leads term 4, and knows that a majority holds its entry of term 2. */
  function partC(): TestCluster {
    const cluster = new TestCluster(5);
    const logs = [[1, 2], [1, 2], [1, 2], [1], [1, 3]];
    for (const [at, log] of logs.entries()) cluster.node(at + 1).restartWith(log, 3, 1);
    cluster.loses = ({ to, type }) => to > 3 || type === 'AppendEntries';
    cluster.elect(1);
    expect([2, 3].map((id) => cluster.node(1).peer(id).matchIndex)).toEqual([2, 2]);
    return cluster;
  }

  test('(d): the entry of term 2 is not committed, and S5 may overwrite it', () => {
    const cluster = partC();
    expect(cluster.node(1).state.commitIndex).toBe(1);
    cluster.connectOnly(2, 3, 4, 5);
    cluster.elect(5);
    cluster.elect(5);
    expect(cluster.node(2).terms).toEqual([1, 3, 5]);
  });

  test('(e): an entry of term 4 commits the entry of term 2, and S5 cannot win', () => {
    const cluster = partC();
    cluster.connectOnly(1, 2, 3);
    cluster.tick();
    expect(cluster.node(1).state.commitIndex).toBe(3);
    cluster.connectOnly(2, 3, 4, 5);
    cluster.elect(5);
    cluster.elect(5);
    expect(cluster.node(5).role).toBe('preCandidate');
  });
});
