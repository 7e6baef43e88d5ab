// Leader handlers for messages of the current term.
import {
  appendEntries,
  broadcastAppend,
  broadcastHeartbeat,
  commitAcked,
  hasCommittedInTerm,
  sendAppend,
} from './append.ts';
import { decodeChange } from './conf-change-codec.ts';
import type { ChangeRejection } from './events.ts';
import { isJoint, type ConfChange } from './membership.ts';
import { NONE, noBytes, type Entry, type Message } from './message.ts';
import type { Progress } from './progress.ts';
import { voteResult } from './quorum.ts';
import { send, type Handlers, type Raft, type StepError } from './raft.ts';
import { becomeFollower } from './roles.ts';

export const leaderHandlers: Handlers = {
  MsgBeat: (raft) => broadcastHeartbeat(raft),
  MsgCheckQuorum: checkQuorum,
  MsgReadIndex: handleReadIndex,
  MsgAppResp: fromMember(handleAppendResponse),
  MsgHeartbeatResp: fromMember(handleHeartbeatResponse),
  MsgSnapStatus: fromMember(handleSnapshotStatus),
  MsgUnreachable: fromMember(unreachable),
  MsgTransferLeader: fromMember(transferLeadership),
};

/** Wraps a handler with a lookup of the sender's Progress. */
function fromMember(
  handler: (raft: Raft, m: Message, progress: Progress) => void,
): (raft: Raft, m: Message) => void {
  return (raft, m) => {
    const progress = raft.progress.get(m.from);
    if (progress !== undefined) handler(raft, m, progress);
  };
}

// --- check quorum

function checkQuorum(raft: Raft): void {
  const active = new Map<number, boolean>();
  for (const [id, { learner, recentActive }] of raft.progress) {
    if (!learner) active.set(id, recentActive);
  }
  const hasQuorum = voteResult(raft.membership, active) === 'VoteWon';
  raft.quorumMisses = hasQuorum ? 0 : raft.quorumMisses + 1;
  if (raft.quorumMisses >= raft.options.quorumTimeouts) {
    raft.emit({ type: 'quorum-lost', term: raft.term });
    becomeFollower(raft, raft.term, NONE);
  }
  for (const [id, progress] of raft.progress) {
    if (id !== raft.id) progress.recentActive = false;
  }
}

// --- proposals

export function propose(raft: Raft, proposed: Message['entries']): StepError | undefined {
  if (proposed.length === 0 || !raft.progress.has(raft.id)) return 'proposal-dropped';
  if (raft.leadTransferee !== NONE) return 'proposal-dropped';
  const entries: Pick<Entry, 'type' | 'data'>[] = [];
  for (const entry of proposed) {
    const change = entry.type === 'EntryNormal' ? undefined : decodeChange(entry.data);
    if (entry.type !== 'EntryNormal' && change === undefined) return 'proposal-dropped';
    const refused = change !== undefined && !admitChange(raft, change, entries.length);
    entries.push(refused ? { type: 'EntryNormal', data: noBytes } : entry);
  }
  if (!appendEntries(raft, entries)) return 'proposal-dropped';
  broadcastAppend(raft);
  return undefined;
}

/**
 * Only one membership change may be pending. It is validated against the active membership,
 * although the log may contain a later one.
 */
function admitChange(raft: Raft, change: ConfChange, position: number): boolean {
  const problem = changeProblem(raft, change);
  if (problem !== undefined && !raft.options.disableConfChangeValidation) {
    raft.emit({ type: 'membership-change-rejected', reason: problem });
    return false;
  }
  raft.pendingConfIndex = raft.log.lastIndex() + position + 1;
  return true;
}

function changeProblem(raft: Raft, change: ConfChange): ChangeRejection | undefined {
  const { pendingConfIndex, log, membership } = raft;
  const leaves = change.changes.length === 0;
  if (pendingConfIndex > log.applied) return 'change-pending';
  if (isJoint(membership) && !leaves) return 'already-joint';
  if (!isJoint(membership) && leaves) return 'not-joint';
  return undefined;
}

// --- replication

function handleAppendResponse(raft: Raft, m: Message, progress: Progress): void {
  progress.recentActive = true;
  if (m.reject) appendRejected(raft, m, progress);
  else appendAccepted(raft, m, progress);
}

/**
 * The member's log does not match the preceding entry. Its rejection hints at an index where the
 * logs may match, optionally with the term at that index.
 *
 * Entries of the leader with a higher term than that cannot be in the member's log, so the leader
 * skips them. So each term costs at most one probe.
 */
function appendRejected(raft: Raft, m: Message, progress: Progress): void {
  const { log } = raft;
  const hint = m.logTerm > 0 ? log.findConflictByTerm(m.rejectHint, m.logTerm).index : m.rejectHint;
  if (!progress.rejected(m.index, hint)) return;
  if (progress.state === 'replicate') progress.becomeProbe();
  sendAppend(raft, m.from, true);
}

function appendAccepted(raft: Raft, m: Message, progress: Progress): void {
  const advanced = progress.acked(m.index);
  // A duplicate acknowledgement still ends probing, because it confirms the match index.
  if (!advanced && !(progress.match === m.index && progress.state === 'probe')) return;
  resumeReplication(raft, m, progress);
  if (commitAcked(raft)) {
    releaseWaitingReads(raft);
    broadcastAppend(raft);
  } else if (m.from !== raft.id && progress.canBumpCommit(raft.log.committed)) {
    sendAppend(raft, m.from, true);
  }
  // The acknowledgement may have freed in-flight capacity.
  if (m.from !== raft.id) while (sendAppend(raft, m.from, false));
  if (m.from === raft.leadTransferee && progress.match === raft.log.lastIndex()) {
    send(raft, { type: 'MsgTimeoutNow', to: m.from });
  }
}

function resumeReplication(raft: Raft, m: Message, progress: Progress): void {
  if (progress.state === 'probe') {
    progress.becomeReplicate();
  } else if (progress.state === 'replicate') {
    progress.inflights.freeUpTo(m.index);
  } else if (progress.match + 1 >= raft.log.firstIndex()) {
    // The member has applied some Raft snapshot, from any source. The leader's log reaches back to
    // it, so entries can follow.
    progress.becomeProbe();
    progress.becomeReplicate();
  }
}

function handleHeartbeatResponse(raft: Raft, m: Message, progress: Progress): void {
  progress.recentActive = true;
  progress.flowPaused = false;
  // Earlier appends or probes may have been lost, so send another to resume replication.
  if (progress.match < raft.log.lastIndex() || progress.state === 'probe') sendAppend(raft, m.from, true);
  if (raft.options.readOnly !== 'safe' || m.context.length === 0) return;
  raft.reads.acked(m.from, m.context);
  for (const { request, index } of raft.reads.confirmed(raft.membership)) respondToRead(raft, request, index);
}

/**
 * Handles the result of sending a snapshot. Either way, replication pauses until the member
 * responds.
 */
function handleSnapshotStatus(_raft: Raft, m: Message, progress: Progress): void {
  if (progress.state !== 'snapshot') return;
  // After a failure, probing starts at the last entry that the member is known to have.
  if (m.reject) progress.pendingSnapshot = 0;
  progress.becomeProbe();
  progress.flowPaused = true;
}

/** Entries in flight to an unreachable member are probably lost. */
function unreachable(_raft: Raft, _m: Message, progress: Progress): void {
  if (progress.state === 'replicate') progress.becomeProbe();
}

// --- leadership transfer

function transferLeadership(raft: Raft, m: Message, progress: Progress): void {
  const to = m.from;
  if (progress.learner || raft.leadTransferee === to) return;
  // A transfer to the leader itself only aborts the one in progress.
  raft.leadTransferee = NONE;
  if (to === raft.id) return;
  raft.emit({ type: 'transfer-started', to });
  // The transfer has one election timeout to succeed.
  raft.electionElapsed = 0;
  raft.leadTransferee = to;
  if (progress.match === raft.log.lastIndex()) {
    send(raft, { type: 'MsgTimeoutNow', to });
  } else {
    sendAppend(raft, to, true);
  }
}

// --- reads

function handleReadIndex(raft: Raft, m: Message): void {
  const { voters, votersOutgoing } = raft.membership;
  const alone = voters.length === 1 && votersOutgoing.length === 0;
  if (alone) respondToRead(raft, m, raft.log.committed);
  // The commit index may be stale until the leader commits an entry in its own term.
  else if (!hasCommittedInTerm(raft)) raft.waitingReads.push(m);
  else confirmRead(raft, m);
}

function confirmRead(raft: Raft, m: Message): void {
  if (raft.options.readOnly === 'lease-based') {
    respondToRead(raft, m, raft.log.committed);
    return;
  }
  raft.reads.addRequest(m, raft.log.committed);
  raft.reads.acked(raft.id, raft.reads.context());
  broadcastHeartbeat(raft);
}

function releaseWaitingReads(raft: Raft): void {
  const waiting = raft.waitingReads;
  raft.waitingReads = [];
  for (const request of waiting) confirmRead(raft, request);
}

function respondToRead(raft: Raft, request: Message, index: number): void {
  if (request.from === NONE || request.from === raft.id) {
    raft.readStates.push({ index, context: request.entries[0]?.data ?? noBytes });
  } else {
    send(raft, { type: 'MsgReadIndexResp', to: request.from, index, entries: request.entries });
  }
}
