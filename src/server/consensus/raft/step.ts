// Entry point for all messages and ticks. Applies the term rules, then dispatches to a common or
// role-specific handler.
import { candidateHandlers } from './candidate.ts';
import { handleVoteRequest, isTransfer, startCampaign } from './campaign.ts';
import type { Role } from './events.ts';
import { followerHandlers, forwardProposal } from './follower.ts';
import { leaderHandlers, propose } from './leader.ts';
import {
  entriesSize,
  message,
  NONE,
  noBytes,
  payloadSize,
  type Entry,
  type Message,
  type RaftSnapshot,
} from './message.ts';
import { isPromotable, send, type Handlers, type Raft, type StepError } from './raft.ts';
import { becomeFollower } from './roles.ts';

export function step(raft: Raft, m: Message): StepError | undefined {
  if (m.term !== 0 && m.term < raft.term) {
    stepStale(raft, m);
    return undefined;
  }
  if (m.term > raft.term && !enterTerm(raft, m)) return undefined;
  if (m.type === 'MsgProp') return proposals[raft.role](raft, m);
  const handler = commonHandlers[m.type] ?? handlers[raft.role][m.type];
  handler?.(raft, m);
  return undefined;
}

const commonHandlers: Handlers = {
  MsgHup: (raft) => startCampaign(raft, raft.options.preVote ? 'pre-election' : 'election'),
  MsgVote: handleVoteRequest,
  MsgPreVote: handleVoteRequest,
  MsgStorageAppendResp(raft, m) {
    if (m.index !== 0) raft.log.unstable.stableTo(m.index, m.logTerm);
    if (m.snapshot !== undefined) appliedSnapshot(raft, m.snapshot);
  },
  MsgStorageApplyResp: (raft, m) => appliedEntries(raft, m.entries),
};

const handlers: Readonly<Record<Role, Handlers>> = {
  follower: followerHandlers,
  'pre-candidate': candidateHandlers,
  candidate: candidateHandlers,
  leader: leaderHandlers,
};

const proposals: Readonly<Record<Role, (raft: Raft, m: Message) => StepError | undefined>> = {
  follower: forwardProposal,
  'pre-candidate': () => 'proposal-dropped',
  candidate: () => 'proposal-dropped',
  leader: (raft, m) => propose(raft, m.entries),
};

// --- terms

/**
 * A message of a higher term makes this node a follower in that term. Returns false if the message
 * is to be ignored.
 */
function enterTerm(raft: Raft, m: Message): boolean {
  if ((m.type === 'MsgVote' || m.type === 'MsgPreVote') && isInLease(raft) && !isTransfer(m)) return false;
  // Pre-votes carry a future term and must not advance the local one.
  if (m.type === 'MsgPreVote' || (m.type === 'MsgPreVoteResp' && !m.reject)) return true;
  const fromLeader = m.type === 'MsgApp' || m.type === 'MsgHeartbeat' || m.type === 'MsgSnap';
  becomeFollower(raft, m.term, fromLeader ? m.from : NONE);
  return true;
}

/** True if the leader was in contact within the election timeout. */
function isInLease(raft: Raft): boolean {
  const { checkQuorum, electionTicks } = raft.options;
  return checkQuorum && raft.lead !== NONE && raft.electionElapsed < electionTicks;
}

/** Handles a message from an earlier term. Some get a response to update the sender's term. */
function stepStale(raft: Raft, m: Message): void {
  const { checkQuorum, preVote } = raft.options;
  if ((checkQuorum || preVote) && (m.type === 'MsgHeartbeat' || m.type === 'MsgApp')) {
    // This node has a higher term, so it ignores the leader, but with these options it cannot win
    // votes either. The response makes the leader step down, so the next election includes it.
    send(raft, { type: 'MsgAppResp', to: m.from });
  } else if (m.type === 'MsgPreVote') {
    // Without a response, a node with a higher term and one with a longer log could deadlock.
    send(raft, { type: 'MsgPreVoteResp', to: m.from, term: raft.term, reject: true });
  } else if (m.type === 'MsgStorageAppendResp') {
    // A later write of the current term may be about to replace the entries. So they are stable
    // only when that write is done, and it will report them too.
    if (m.snapshot !== undefined) appliedSnapshot(raft, m.snapshot);
  }
}

// --- storage and apply responses

function appliedEntries(raft: Raft, entries: readonly Entry[]): void {
  const last = entries.at(-1);
  if (last === undefined) return;
  appliedTo(raft, last.index, entriesSize(entries));
  raft.uncommittedSize = Math.max(0, raft.uncommittedSize - payloadSize(entries));
}

function appliedSnapshot(raft: Raft, snapshot: RaftSnapshot): void {
  raft.log.unstable.stableSnapshotTo(snapshot.index);
  appliedTo(raft, snapshot.index, 0);
}

function appliedTo(raft: Raft, index: number, size: number): void {
  const applied = Math.max(index, raft.log.applied);
  raft.log.appliedTo(applied, size);
  const { autoLeave } = raft.membership;
  if (!autoLeave || raft.role !== 'leader' || applied < raft.pendingConfIndex) return;
  // Only a leadership transfer can make this proposal fail. Then the new leader proposes it, or
  // this one does with the next applied entry.
  const leave: Entry = { term: 0, index: 0, type: 'EntryConfChangeV2', data: noBytes };
  propose(raft, [leave]);
}

// --- time

export function tick(raft: Raft): void {
  raft.electionElapsed += 1;
  if (raft.role === 'leader') tickLeader(raft);
  else if (isPromotable(raft) && raft.electionElapsed >= raft.randomizedElectionTimeout) {
    raft.electionElapsed = 0;
    step(raft, message({ type: 'MsgHup', from: raft.id }));
  }
}

function tickLeader(raft: Raft): void {
  const { electionTicks, heartbeatTicks, checkQuorum } = raft.options;
  raft.heartbeatElapsed += 1;
  if (raft.electionElapsed >= electionTicks) {
    raft.electionElapsed = 0;
    if (checkQuorum) step(raft, message({ type: 'MsgCheckQuorum', from: raft.id }));
    // Abort a leadership transfer that has timed out.
    raft.leadTransferee = NONE;
  }
  if (!isLeader(raft) || raft.heartbeatElapsed < heartbeatTicks) return;
  raft.heartbeatElapsed = 0;
  step(raft, message({ type: 'MsgBeat', from: raft.id }));
}

const isLeader = (raft: Raft): boolean => raft.role === 'leader';
