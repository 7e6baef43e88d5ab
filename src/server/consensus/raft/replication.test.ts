// The contract's rules for replication and for Raft snapshots. paper.test.ts covers R1.
import { codeOf } from '../../../../testutils/fixtures/error-code.ts';
import {
  change,
  ELECTION_TICKS,
  entry,
  messagesIn,
  MIB,
  TestCluster,
} from '../../../../testutils/raft/test-cluster.ts';
import { appendEntries, heartbeat, installSnapshot, vote } from '../../../../testutils/raft/test-messages.ts';
import { MAX_BATCH_ENTRIES, readBatch } from './log.ts';
import { MAX_MESSAGES_IN_FLIGHT } from './sending.ts';

const repeat = (count: number, term: number): number[] => Array.from({ length: count }, () => term);

describe('replication', () => {
  test.each([
    { bytes: 1, proposals: 600, messages: MAX_MESSAGES_IN_FLIGHT },
    { bytes: 3 * MIB, proposals: 4, messages: 2 },
  ])('R2: $messages records of $bytes bytes are in flight at most', ({ bytes, proposals, messages }) => {
    const cluster = TestCluster.led(2);
    for (let i = 0; i < proposals; i++) cluster.node(1).propose(new Uint8Array(bytes));
    expect(cluster.sent('AppendEntries').length).toBe(messages);
    cluster.run();
    expect(cluster.node(1).peer(2)).toMatchObject({
      matchIndex: 1 + proposals,
      inFlight: [],
      bytesInFlight: 0,
    });
  });

  test.each(['durable', 'pending'])('R2: a batch of %s entries has 1 MiB, or one larger entry', (where) => {
    const node = TestCluster.led(1).node(1);
    const sizes = [MIB / 2, MIB / 2, 1, 2 * MIB, ...repeat(MAX_BATCH_ENTRIES + 1, 1)];
    for (const size of sizes) {
      node.propose(new Uint8Array(size));
      if (where === 'durable') node.flush();
    }
    const lengths = [2, 4, 5, 6].map((first) => readBatch(node.state, node.wal, first).length);
    expect(lengths).toEqual([2, 1, 1, MAX_BATCH_ENTRIES]);
  });

  test('R3: 64 MiB may be uncommitted, under this leader and after its next election', () => {
    const node = TestCluster.led(1).node(1);
    const record = new Uint8Array(4 * MIB);
    for (let i = 0; i < 16; i++) expect(node.propose(record)).toBeUndefined();
    expect([node.propose(), node.state.log.lastIndex]).toEqual(['log-full', 17]);
    node.flush();
    node.restart();
    node.wal.completeWrite();
    expect(node.propose()).toBe('log-full');
    node.flush();
    expect(node.propose(record)).toBeUndefined();
  });

  test('R3: the limit holds while followers commit without the leader, whose disk is stalled', () => {
    const cluster = TestCluster.led(3);
    const leader = cluster.node(1);
    const record = new Uint8Array(4 * MIB);
    leader.isDiskStalled = true;
    for (let i = 0; i < 16; i++) {
      expect(leader.propose(record)).toBeUndefined();
      cluster.run();
    }
    expect([leader.state.commitIndex, leader.propose()]).toEqual([17, 'log-full']);
    leader.flush();
    expect(leader.propose(record)).toBeUndefined();
  });

  test('R4: the leader sends before its write completes, and counts itself only afterwards', () => {
    const cluster = TestCluster.led(2);
    const leader = cluster.node(1);
    leader.isDiskStalled = true;
    leader.propose();
    cluster.run();
    expect([leader.peer(2).matchIndex, leader.state.commitIndex]).toEqual([2, 1]);
    leader.flush();
    expect(leader.state.commitIndex).toBe(2);
  });

  test.each([1, 2])('R5: node %i neither applies nor acknowledges before its write completes', (id) => {
    const cluster = TestCluster.led(3);
    const node = cluster.node(id);
    node.isDiskStalled = true;
    cluster.node(1).propose();
    cluster.tick(2);
    expect(node.state).toMatchObject({ commitIndex: 2, lastApplied: 1 });
    expect(cluster.node(1).peer(2).matchIndex).toBe(id === 2 ? 1 : 2);
    node.flush();
    expect(node.state.lastApplied).toBe(2);
  });

  test('R5: a node neither applies nor acknowledges before its term is durable', () => {
    const node = new TestCluster(3).node(2);
    node.restartWith([1], 1);
    const sent = node.receive(heartbeat({ term: 3, prevLogIndex: 1, prevLogTerm: 1, leaderCommit: 1 }));
    expect([sent, node.state.lastApplied]).toMatchObject([[{ matchIndex: 0 }], 0]);
    expect([node.flush(), node.state.lastApplied]).toMatchObject([[{ matchIndex: 1 }], 1]);
  });

  test('R6: a write does not count for an entry that was overwritten and put back', () => {
    const node = new TestCluster(3).node(2);
    node.receive(appendEntries({ entries: [entry(1, 1)] }));
    node.receive(appendEntries({ from: 3, term: 2, entries: [entry(1, 2)] }));
    node.receive(heartbeat({ term: 3 }));
    node.receive(appendEntries({ term: 3, entries: [entry(1, 1)], leaderCommit: 1 }));
    for (let i = 0; i < 3; i++) {
      node.wal.completeWrite();
      expect(node.state).toMatchObject({ lastApplied: 0, log: { durableIndex: 0 } });
    }
    expect(node.flush()).toMatchObject([{ term: 3, matchIndex: 1 }]);
  });

  test('R6: a durable entry does not count for the entry that replaces it', () => {
    const node = new TestCluster(3).node(2);
    node.restartWith([1], 2);
    expect(node.receive(appendEntries({ term: 2, entries: [entry(1, 2)] }))).toEqual([]);
  });

  test.each([[[1]], [[1, 1, 1]]])('R7: a node that is rolled back to the log %j stops', (log) => {
    const cluster = TestCluster.led(3);
    cluster.node(1).restart();
    cluster.elect(1);
    cluster.node(2).wal.log = [];
    cluster.node(2).restartWith(log, 1);
    expect(codeOf(() => cluster.tick())).toBe('store-corrupt');
  });

  test('R7: a node stops even if the leader has sent more than was acknowledged', () => {
    const node = new TestCluster(3).node(2);
    const request = heartbeat({ prevLogIndex: 5, prevLogTerm: 1, matchIndex: 3 });
    expect(() => node.receive(request)).toThrow(
      expect.objectContaining({
        code: 'store-corrupt',
        hint: expect.stringContaining('qed rebuild') as unknown,
      }) as Error,
    );
  });

  test('R7: a node does not start with a commit index beyond its log', () => {
    expect(codeOf(() => new TestCluster(3).node(1).restartWith([1], 1, 2))).toBe('store-corrupt');
  });

  test('R8: heartbeats and reads go on while every disk is stalled', () => {
    const cluster = TestCluster.led(3, 1);
    for (const node of cluster.nodes.values()) node.isDiskStalled = true;
    cluster.node(1).propose();
    cluster.tick(20);
    expect([2, 3, 4].map((id) => cluster.sent('Heartbeat', id).length)).toEqual([20, 20, 20]);
    expect(cluster.sent('AppendEntries').length).toBe(3);
    cluster.node(1).read();
    cluster.run();
    expect(cluster.node(1).readIndexes).toEqual([1]);
  });

  test.each(['AppendEntries', 'AppendEntriesResponse'])(
    'R9: one tick repairs the loss of every %s',
    (type) => {
      const cluster = TestCluster.led(2);
      cluster.loses = (message) => message.type === type;
      for (let i = 0; i < MAX_MESSAGES_IN_FLIGHT + 5; i++) cluster.node(1).propose();
      cluster.run();
      cluster.heal();
      cluster.tick();
      expect(cluster.node(1).state.commitIndex).toBe(MAX_MESSAGES_IN_FLIGHT + 6);
    },
  );

  test('R9: a gap costs one heartbeat, and the entries are sent again once', () => {
    const cluster = TestCluster.led(2);
    for (let i = 0; i < 10; i++) cluster.node(1).propose();
    cluster.network.shift();
    cluster.run();
    expect([cluster.sent('Heartbeat').length, cluster.sent('AppendEntries').length]).toEqual([1, 11]);
    expect(cluster.node(1).state.commitIndex).toBe(11);
  });

  test('R9: several heartbeats that report one loss cause one repetition', () => {
    const cluster = TestCluster.led(2);
    cluster.node(1).propose();
    cluster.network = [];
    cluster.node(1).tick(3);
    cluster.run();
    expect(cluster.sent('AppendEntries').length).toBe(2);
  });

  test.each([
    { log: repeat(20, 1), roundTrips: 1 },
    { log: repeat(90, 1), roundTrips: 1 },
    { log: [...repeat(50, 1), ...repeat(20, 2), ...repeat(20, 3)], roundTrips: 3 },
  ])('R9: the place to continue is found in $roundTrips round trips', ({ log, roundTrips }) => {
    const cluster = new TestCluster(2);
    cluster.node(1).restartWith([...repeat(50, 1), ...repeat(50, 4)], 4);
    cluster.node(2).restartWith(log, 4);
    cluster.elect(1);
    expect(cluster.sent('Heartbeat').length).toBe(roundTrips);
    expect(cluster.sent('AppendEntries')[0]?.prevLogIndex).toBe(Math.min(log.length, 50));
    expect(cluster.node(2).terms).toEqual(cluster.node(1).terms);
  });

  test.each(['silent', 'refused', 'disconnected'])('R10: a %s member gets only heartbeats', (reason) => {
    const cluster = TestCluster.led(3);
    const leader = cluster.node(1);
    cluster.connectOnly(1, 2);
    if (reason === 'silent') cluster.tick(ELECTION_TICKS + 1);
    if (reason === 'refused') leader.input({ type: 'sendFailed', to: 3, messageType: 'AppendEntries' });
    if (reason === 'disconnected') leader.input({ type: 'disconnected', id: 3 });
    const { reads } = leader.wal;
    for (let i = 0; i < 10; i++) {
      leader.propose();
      cluster.tick();
    }
    expect([cluster.sent('AppendEntries', 3), leader.wal.reads]).toEqual([[], reads]);
    cluster.heal();
    cluster.tick();
    expect(leader.peer(3)).toMatchObject({ matchIndex: 11, isKeepingUp: true });
  });

  test('R11: a node that leads again ignores the responses to its old requests', () => {
    const cluster = TestCluster.led(2);
    const leader = cluster.node(1);
    leader.restart();
    cluster.elect(1);
    leader.propose();
    leader.flush();
    leader.read();
    const old = { from: 2, to: 1, term: 1, matchIndex: 3 };
    leader.receive({ type: 'AppendEntriesResponse', ...old, success: true });
    leader.receive({ type: 'HeartbeatResponse', ...old, round: 1, prevLogIndex: 3, conflict: undefined });
    for (const reply of cluster.node(2).receive(heartbeat({ round: 1 }))) leader.receive(reply);
    expect([leader.state.commitIndex, leader.readIndexes]).toEqual([2, []]);
  });

  test('R11: a vote of an earlier term does not count', () => {
    const cluster = TestCluster.led(3);
    cluster.loses = ({ type }) => type === 'RequestVote';
    cluster.elect(2);
    cluster.node(2).receive(vote({ from: 3, term: 1 }));
    expect(cluster.node(2).role).toBe('candidate');
  });

  test.each([1, 2])('R12: node %i stores a commit index with its next write, and when it closes', (id) => {
    const cluster = TestCluster.led(3);
    const node = cluster.node(id);
    expect([node.state.commitIndex, node.wal.commitIndex]).toEqual([1, 0]);
    cluster.node(1).propose();
    cluster.settle();
    expect(node.wal.commitIndex).toBe(1);
    node.input({ type: 'close' });
    node.flush();
    expect(node.wal.commitIndex).toBe(2);
  });
});

describe('commit notices', () => {
  /** A cluster whose leader has committed index 2, and has told nobody. */
  function holdingNotice(): TestCluster {
    const cluster = TestCluster.led(3);
    cluster.node(1).propose();
    cluster.run();
    expect([cluster.node(2).state.commitIndex, cluster.node(1).state.isNoticeTimerOn]).toEqual([1, true]);
    return cluster;
  }

  test('R13: a record takes two messages for each follower, and one write on each node', () => {
    const cluster = TestCluster.led(3);
    for (const { wal } of cluster.nodes.values()) wal.writes.length = 0;
    for (let i = 0; i < 10; i++) {
      cluster.node(1).propose();
      expect(cluster.node(1).state.isNoticeTimerOn).toBe(false);
      cluster.run();
    }
    expect(cluster.history.length).toBe(40);
    for (const { wal } of cluster.nodes.values()) expect(wal.writes.length).toBe(10);
    expect(cluster.node(2).state.commitIndex).toBe(10);
  });

  test.each(['announceCommit', 'close'] as const)('R13: the input %s sends the notices', (type) => {
    const cluster = holdingNotice();
    expect(cluster.node(1).input({ type })).toContainEqual({ type: 'noticeTimer', isOn: false });
    cluster.run();
    expect([2, 3].map((id) => cluster.node(id).state.commitIndex)).toEqual([2, 2]);
  });

  test('R13: a member that forwards is told at once, for one election timeout', () => {
    const cluster = TestCluster.led(3);
    cluster.node(2).propose();
    cluster.run();
    expect([2, 3].map((id) => cluster.node(id).state.commitIndex)).toEqual([2, 1]);
    cluster.tick(ELECTION_TICKS);
    cluster.node(1).propose();
    cluster.run();
    expect(cluster.node(2).state.commitIndex).toBe(2);
  });

  test('R13: the notice precedes the answer to a read', () => {
    const cluster = TestCluster.led(1, 1);
    cluster.node(1).propose();
    cluster.run();
    cluster.node(2).read();
    cluster.run(() => cluster.node(2).readIndexes.length > 0);
    expect([cluster.node(2).readIndexes, cluster.node(2).state.lastApplied]).toEqual([[2], 2]);
  });

  test.each([true, false])('R13: a removed member hears of its removal (keeping up: %s)', (isKeepingUp) => {
    const cluster = TestCluster.led(3);
    const leader = cluster.node(1);
    leader.propose(change('remove', 3));
    if (!isKeepingUp) leader.input({ type: 'disconnected', id: 3 });
    cluster.loses = ({ from }) => from === 3;
    cluster.run();
    expect(cluster.node(3).state.membership.voters).toEqual([1, 2]);
    const last = leader.actions.findLastIndex((action) => messagesIn([action])[0]?.to === 3);
    expect(last).toBeLessThan(leader.actions.findLastIndex(({ type }) => type === 'apply'));
  });
});

describe('Raft snapshots', () => {
  function appendAndCompact(cluster: TestCluster): void {
    cluster.node(1).propose();
    cluster.settle();
    cluster.node(1).wal.compact();
  }

  /** A cluster whose node 3 needs the compacted index 2, and withholds every snapshot. */
  function withholding(): TestCluster {
    const cluster = TestCluster.led(3);
    cluster.connectOnly(1, 2);
    appendAndCompact(cluster);
    cluster.tick(2);
    expect(cluster.sent('InstallSnapshot')).toEqual([]);
    cluster.loses = ({ type }) => type === 'InstallSnapshot';
    cluster.tick();
    expect(cluster.sent('InstallSnapshot').length).toBe(1);
    return cluster;
  }

  test('S1, S2: a new member gets the membership by a snapshot, and then entries', () => {
    const cluster = TestCluster.led(1);
    appendAndCompact(cluster);
    const node = cluster.add(2);
    cluster.node(1).propose(change('addLearner', 2));
    cluster.run();
    expect(node.wal.base).toMatchObject({ index: 3, term: 1, membership: { voters: [1], learners: [2] } });
    cluster.node(1).propose();
    cluster.settle();
    expect(node.state).toMatchObject({ lastApplied: 4, membership: { learners: [2] } });
  });

  test('S2: a member that falls behind a compaction while it keeps up gets a snapshot', () => {
    const cluster = TestCluster.led(1, 1);
    cluster.node(2).isDiskStalled = true;
    for (let i = 0; i < MAX_MESSAGES_IN_FLIGHT; i++) cluster.node(1).propose();
    appendAndCompact(cluster);
    cluster.node(2).isDiskStalled = false;
    cluster.run();
    expect(cluster.node(2).wal.base.index).toBe(MAX_MESSAGES_IN_FLIGHT + 2);
  });

  test('S3: a member that withholds its snapshot counts as heard', () => {
    const cluster = withholding();
    cluster.loses = ({ type, to }) => type === 'InstallSnapshot' || to === 2;
    cluster.tick(20 * ELECTION_TICKS);
    expect([cluster.node(1).role, cluster.node(1).peer(3).isKeepingUp]).toEqual(['leader', false]);
  });

  test.each([
    { passed: 0, isCompacted: false, snapshots: 2 },
    { passed: 0, isCompacted: true, snapshots: 3 },
    { passed: 1, isCompacted: true, snapshots: 2 },
  ])('S3: the leader continues after any of its snapshots: %j', ({ passed, isCompacted, snapshots }) => {
    const cluster = withholding();
    cluster.node(1).propose();
    cluster.tick(10 * ELECTION_TICKS);
    if (isCompacted) cluster.node(1).wal.compact();
    cluster.heal();
    cluster.node(3).receive(cluster.sent('InstallSnapshot')[passed]!);
    cluster.run();
    cluster.tick();
    expect([cluster.node(3).state.lastApplied, cluster.sent('InstallSnapshot').length]).toEqual([
      3,
      snapshots,
    ]);
  });

  test('S4: another snapshot follows after ten election timeouts, and no sooner', () => {
    const cluster = withholding();
    cluster.node(1).input({ type: 'sendFailed', to: 3, messageType: 'Heartbeat' });
    for (let i = 1; i < 10 * ELECTION_TICKS; i++) {
      appendAndCompact(cluster);
      cluster.tick();
    }
    expect(cluster.sent('InstallSnapshot').length).toBe(1);
    cluster.tick();
    expect(cluster.sent('InstallSnapshot').length).toBe(2);
  });

  test.each([
    { type: 'sendFailed', to: 3, messageType: 'InstallSnapshot' } as const,
    { type: 'disconnected', id: 3 } as const,
  ])('S4: another snapshot follows one tick after $type', (input) => {
    const cluster = withholding();
    cluster.node(1).input(input);
    cluster.tick();
    expect(cluster.sent('InstallSnapshot').length).toBe(2);
  });

  test('S5: a snapshot replaces a log that lacks its entry, and counts only when it is durable', () => {
    const node = new TestCluster(3).node(2);
    node.restartWith([1, 1, 1], 2);
    expect(node.receive(installSnapshot(2, 2, [1, 2]))).toEqual([]);
    node.receive(appendEntries({ term: 2, prevLogIndex: 2, prevLogTerm: 2, entries: [entry(3, 2)] }));
    expect(node.state).toMatchObject({ lastApplied: 0, membership: { voters: [1, 2, 3] } });
    expect(node.flush()).toMatchObject([{ matchIndex: 2 }, { matchIndex: 3 }]);
    expect(node.state).toMatchObject({ lastApplied: 2, membership: { voters: [1, 2] } });
    expect(node.terms).toEqual([2]);
  });

  test('S5: of two pending snapshots, each counts when it is durable', () => {
    const node = new TestCluster(3).node(2);
    node.receive(appendEntries({ entries: [entry(1, 1)] }));
    node.receive(installSnapshot(5));
    node.receive(installSnapshot(9));
    expect(node.flush()).toMatchObject([{ matchIndex: 5 }, { matchIndex: 9 }]);
  });

  test('S5: the log stays if it has the entry, or the snapshot is old or omits the node', () => {
    const node = new TestCluster(3).node(2);
    node.restartWith([1, 1, 1, 1], 1, 2);
    node.wal.compact();
    for (const message of [
      installSnapshot(1),
      installSnapshot(9, 1, [1, 3]),
      installSnapshot(3, 1, [1, 2]),
    ]) {
      node.receive(message);
    }
    expect([node.wal.writes, node.terms]).toEqual([[], [1, 1]]);
    expect(node.state).toMatchObject({ lastApplied: 3, membership: { voters: [1, 2, 3] } });
  });
});
