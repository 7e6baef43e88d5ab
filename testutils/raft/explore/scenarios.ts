// The scenarios: a prepared state, goals to reach, a faulty core to find, and two sets of bounds.
import { READ_ID_BYTES } from '../../../src/server/consensus/raft/messages.ts';
import {
  changesTwoVoters,
  changesWhenAppending,
  commitsOlderTerm,
  forgetsVote,
  keepsMembershipAfterSnapshot,
  overlapsChanges,
  readsWithoutConfirmation,
  votesForShorterLog,
  type Step,
} from '../faulty-steps.ts';
import { change, changeEntry, TestCluster } from '../test-cluster.ts';
import type { Bounds } from './bounds.ts';
import type { Request } from './node.ts';
import type { Property, View } from './properties.ts';
import type { Task } from './search.ts';

export interface Scenario extends Task {
  readonly name: string;
  /** A faulty core, and the property that it must be seen to violate. */
  readonly mutant: { readonly name: string; readonly step: Step; readonly violates: Property };
  /** The bounds of `npm test`. */
  readonly small: Bounds;
  /** The bounds of `npm run chaos explore`. */
  readonly full: Bounds;
}

const RECORD: Request = { type: 'propose', record: Uint8Array.of(7) };
const read = (name: number): Request => ({ type: 'read', readId: new Uint8Array(READ_ID_BYTES).fill(name) });
const proposal = (...args: Parameters<typeof change>): Request => ({
  type: 'proposeChange',
  change: change(...args),
});
const TRANSFER: Request = { type: 'transfer', target: 2 };

const leads = ({ state }: View, term: number): boolean =>
  state.role.kind === 'leader' && state.currentTerm === term;
const votersOf = ({ applied }: View): string => applied.membership.voters.join();

/** Lets a node win with node 2's vote, and stops before the winner's first entry is durable. */
function winWithNode2(cluster: TestCluster, id: number): void {
  cluster.connectOnly(id, 2);
  // The first attempt may only teach the node the current term.
  while (cluster.node(id).role !== 'leader') {
    cluster.campaign(id);
    cluster.run(() => cluster.node(id).role === 'leader');
  }
}

export const SCENARIOS: readonly Scenario[] = [
  {
    name: 'election',
    // Three voters have empty logs.
    prepare: () => new TestCluster(3),
    goals: {
      'a leader commits while its rival still campaigns in the same term': (nodes, { committed }) =>
        committed.length > 0 &&
        nodes.some(({ state }) => state.role.kind === 'candidate' && state.currentTerm === 1),
    },
    mutant: { name: 'forgetsVote', step: forgetsVote, violates: 'election safety' },
    small: {
      timeouts: [2, [1, 3]],
      crashes: [1, [1, 2, 3]],
      slowDisks: [1, 2, 3],
      rounds: 0,
      cuts: [[1, 3]],
    },
    full: { timeouts: [2, [1, 3]], crashes: [1, [2]], slowDisks: [2], rounds: 0 },
  },
  {
    name: 'figure-8',
    // Only node 1 has entry 1/2, and only node 3 has entry 2/2. Node 1 has just won term 3.
    prepare() {
      const cluster = TestCluster.led(3);
      cluster.connectOnly();
      cluster.node(1).propose();
      cluster.run();
      cluster.node(1).restart();
      winWithNode2(cluster, 3);
      cluster.connectOnly();
      cluster.run();
      cluster.node(3).restart();
      winWithNode2(cluster, 1);
      return cluster;
    },
    goals: {
      'the old entry is on a majority, but a leader without it is elected': (nodes) =>
        leads(nodes[2]!, 4) && nodes.filter(({ entries }) => entries[1]?.term === 1).length === 2,
      'the old entry is committed': (_, { committed }) => committed[1]?.entry.term === 1,
      'the rival entry is committed': (_, { committed }) => committed[1]?.entry.term === 2,
    },
    mutant: { name: 'commitsOlderTerm', step: commitsOlderTerm, violates: 'leader completeness' },
    small: { timeouts: [2, [3]], slowDisks: [1], rounds: 1, cuts: [[1, 3]] },
    full: { timeouts: [1, [3]], crashes: [1, [1, 2, 3]], slowDisks: [1], rounds: 1 },
  },
  {
    name: 'join',
    // Node 1 leads the voters 1 and 2. Node 3 has no log and no members.
    prepare() {
      const cluster = new TestCluster(0);
      const log = [changeEntry(1, 1, change('promote', 1)), changeEntry(2, 1, change('promote', 2))];
      for (const id of [1, 2]) cluster.add(id).restartWith(log, 1, 2);
      cluster.add(3);
      cluster.elect(1);
      return cluster;
    },
    goals: { 'the new node applies its promotion': (nodes) => votersOf(nodes[2]!) === '1,2,3' },
    mutant: { name: 'changesWhenAppending', step: changesWhenAppending, violates: 'state machine safety' },
    small: {
      requests: [
        [1, proposal('addLearner', 3)],
        [1, proposal('promote', 3)],
      ],
      crashes: [1, [3]],
      slowDisks: [],
      rounds: 1,
    },
    full: {
      requests: [
        [1, proposal('addLearner', 3)],
        [1, proposal('promote', 3)],
      ],
      timeouts: [1, [2]],
      crashes: [1, [1, 2, 3]],
      slowDisks: [],
      rounds: 1,
    },
  },
  {
    name: 'two-removals',
    // Node 1 leads four voters.
    prepare: () => TestCluster.led(4),
    goals: {
      'one node has applied both removals, and another neither': (nodes) =>
        votersOf(nodes[0]!) === '1,3' && votersOf(nodes[1]!) === '1,2,3,4',
      'a removed node leads': (nodes) => votersOf(nodes[0]!) === '1,3' && leads(nodes[1]!, 2),
    },
    mutant: { name: 'changesTwoVoters', step: changesTwoVoters, violates: 'state machine safety' },
    small: {
      requests: [
        [1, proposal('remove', 4)],
        [1, proposal('remove', 2)],
      ],
      timeouts: [1, [2]],
      slowDisks: [],
      rounds: 0,
      cuts: [
        [1, 4],
        [2, 4],
      ],
    },
    full: {
      requests: [
        [1, proposal('remove', 4)],
        [1, proposal('remove', 2)],
      ],
      timeouts: [1, [2]],
      crashes: [1, [2]],
      slowDisks: [],
      rounds: 0,
    },
  },
  {
    // Any three of four voters include one of the last two, so two removals from four voters stay
    // safe even if they overlap. Two removals from three voters do not.
    name: 'last-voter',
    // Node 1 leads three voters.
    prepare: () => TestCluster.led(3),
    goals: {
      'the last voter commits a record alone': (nodes, { committed }) =>
        committed[3]?.entry.kind === 'record' &&
        nodes.filter(({ entries }) => entries.length === 4).length === 1,
    },
    mutant: { name: 'overlapsChanges', step: overlapsChanges, violates: 'leader completeness' },
    small: {
      requests: [
        [1, proposal('remove', 3)],
        [1, proposal('remove', 2)],
        [1, RECORD],
      ],
      timeouts: [1, [2]],
      slowDisks: [],
      rounds: 0,
      cuts: [[1, 3]],
    },
    full: {
      requests: [
        [1, proposal('remove', 3)],
        [1, proposal('remove', 2)],
        [1, RECORD],
      ],
      timeouts: [1, [2]],
      crashes: [1, [1, 2, 3]],
      slowDisks: [],
      rounds: 0,
      cuts: [[1, 3]],
    },
  },
  {
    name: 'read',
    // Node 1 leads three voters.
    prepare: () => TestCluster.led(3),
    goals: {
      'a read is answered': (_, { reads }) => reads[0]?.answer !== undefined,
      'a deposed leader holds a read that it must not answer': ([first], { reads }) =>
        first!.state.role.kind === 'leader' && first!.state.role.reads.length > 0 && reads[0]?.needs === 2,
    },
    mutant: { name: 'readsWithoutConfirmation', step: readsWithoutConfirmation, violates: 'fresh reads' },
    small: { requests: [[1, read(0)]], timeouts: [1, [2]], slowDisks: [], rounds: 1 },
    full: {
      requests: [[1, read(0)]],
      timeouts: [1, [2]],
      crashes: [1, [1, 2, 3]],
      slowDisks: [2],
      rounds: 1,
    },
  },
  {
    name: 'snapshot',
    // Node 1 leads three voters, and has compacted a change that node 3 has missed. The change adds
    // a learner that never starts. A heartbeat is on its way to node 3.
    prepare() {
      const cluster = TestCluster.led(3);
      cluster.connectOnly(1, 2);
      cluster.node(1).propose(change('addLearner', 4));
      cluster.settle();
      cluster.node(1).wal.compact();
      cluster.node(1).tick();
      return cluster;
    },
    goals: {
      'a node installs a snapshot, and applies the next entry': (nodes) =>
        nodes[2]!.disk.base.index === 2 && nodes[2]!.applied.index === 3,
    },
    mutant: {
      name: 'keepsMembershipAfterSnapshot',
      step: keepsMembershipAfterSnapshot,
      violates: 'state machine safety',
    },
    small: { requests: [[1, RECORD]], crashes: [1, [3]], slowDisks: [3], rounds: 0, cuts: [[1, 2]] },
    full: {
      requests: [[1, RECORD]],
      crashes: [1, [1, 3]],
      compactions: [1, [1]],
      heartbeats: [1, [1]],
      slowDisks: [3],
      rounds: 0,
    },
  },
  {
    name: 'transfer',
    // Node 1 leads three voters.
    prepare: () => TestCluster.led(3),
    goals: {
      'the target leads, and commits the old leader’s record': (nodes, { committed }) =>
        leads(nodes[1]!, 2) && committed.length === 3,
    },
    mutant: { name: 'votesForShorterLog', step: votesForShorterLog, violates: 'leader completeness' },
    small: {
      requests: [
        [1, TRANSFER],
        [1, RECORD],
      ],
      leaderTimeouts: [1, [1]],
      slowDisks: [],
      rounds: 0,
      cuts: [[2, 3]],
    },
    full: {
      requests: [
        [1, TRANSFER],
        [1, RECORD],
      ],
      leaderTimeouts: [1, [1]],
      crashes: [1, [1, 2, 3]],
      slowDisks: [2],
      rounds: 0,
    },
  },
];
