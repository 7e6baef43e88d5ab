// Messages for tests of a single node. By default, node 1 sends them to node 2, in term 1.
import type { MessageOf } from './test-cluster.ts';

const START = { index: 0, term: 0 };
const HEADER = { from: 1, to: 2, term: 1 };
const CANDIDACY = { ...HEADER, lastLogIndex: 0, lastLogTerm: 0, committed: START };
const FROM_LEADER = { ...HEADER, prevLogIndex: 0, prevLogTerm: 0, leaderCommit: 0 };

/** A `PreVote`, by default for an empty log. */
export function preVote(fields: Partial<MessageOf<'PreVote'>> = {}): MessageOf<'PreVote'> {
  return { type: 'PreVote', ...CANDIDACY, ...fields };
}

/** A `RequestVote`, by default for an empty log. */
export function requestVote(fields: Partial<MessageOf<'RequestVote'>> = {}): MessageOf<'RequestVote'> {
  return { type: 'RequestVote', ...CANDIDACY, isTransfer: false, ...fields };
}

/** A `RequestVoteResponse`, which by default grants the vote. */
export function vote(
  fields: Partial<MessageOf<'RequestVoteResponse'>> = {},
): MessageOf<'RequestVoteResponse'> {
  return { type: 'RequestVoteResponse', ...HEADER, voteGranted: true, committed: START, ...fields };
}

/** An `AppendEntries`, by default for the start of the log. */
export function appendEntries(fields: Partial<MessageOf<'AppendEntries'>> = {}): MessageOf<'AppendEntries'> {
  return { type: 'AppendEntries', ...FROM_LEADER, entries: [], ...fields };
}

/** A `Heartbeat`, by default for the start of the log. */
export function heartbeat(fields: Partial<MessageOf<'Heartbeat'>> = {}): MessageOf<'Heartbeat'> {
  return { type: 'Heartbeat', ...FROM_LEADER, matchIndex: 0, round: 0, ...fields };
}

/** An `InstallSnapshot` of the sender's term, by default with the voters 1 to 3. */
export function installSnapshot(index: number, term = 1, voters = [1, 2, 3]): MessageOf<'InstallSnapshot'> {
  const snapshot = { index, term, membership: { voters, learners: [] }, data: Uint8Array.of(7) };
  return { type: 'InstallSnapshot', ...HEADER, term, snapshot };
}
