// Follower handlers for messages of the current term, and the append, heartbeat and snapshot
// handling shared with candidates.
import { startCampaign } from './campaign.ts';
import { checkMembership, memberIds } from './membership.ts';
import { NONE, type Message, type RaftSnapshot } from './message.ts';
import { send, type Handlers, type Raft, type StepError } from './raft.ts';
import { restoreMembership } from './conf-change.ts';

export const followerHandlers: Handlers = {
  MsgApp: followLeader,
  MsgHeartbeat: followLeader,
  MsgSnap: followLeader,
  MsgTransferLeader: forward,
  MsgReadIndex: forward,
  MsgReadIndexResp: handleReadIndexResponse,
  MsgForgetLeader: forgetLeader,
  MsgTimeoutNow: (raft) => startCampaign(raft, 'transfer'),
};

function followLeader(raft: Raft, m: Message): void {
  raft.electionElapsed = 0;
  raft.lead = m.from;
  handleLeaderMessage(raft, m);
}

export function forwardProposal(raft: Raft, m: Message): StepError | undefined {
  if (raft.lead === NONE || raft.options.disableProposalForwarding) return 'proposal-dropped';
  send(raft, { ...m, to: raft.lead, term: 0 });
  return undefined;
}

function forward(raft: Raft, m: Message): void {
  if (raft.lead === NONE) return;
  const { type, from, entries } = m;
  send(raft, { type, from, entries, to: raft.lead });
}

function handleReadIndexResponse(raft: Raft, m: Message): void {
  const entry = m.entries[0];
  if (entry === undefined || m.entries.length > 1) return;
  raft.readStates.push({ index: m.index, context: entry.data });
}

/**
 * Allows voting for another node while the leader may be alive. Ignored with lease-based reads,
 * which it would make unsafe.
 */
function forgetLeader(raft: Raft): void {
  if (raft.options.readOnly !== 'lease-based') raft.lead = NONE;
}

// --- from the leader

export function handleLeaderMessage(raft: Raft, m: Message): void {
  if (m.type === 'MsgApp') {
    handleAppendEntries(raft, m);
  } else if (m.type === 'MsgHeartbeat') {
    raft.log.commitTo(m.commit);
    send(raft, { type: 'MsgHeartbeatResp', to: m.from, context: m.context });
  } else {
    handleSnapshot(raft, m);
  }
}

function handleAppendEntries(raft: Raft, m: Message): void {
  const { log } = raft;
  if (m.index < log.committed) {
    send(raft, { type: 'MsgAppResp', to: m.from, index: log.committed });
    return;
  }
  const last = log.appendAfter({ term: m.logTerm, index: m.index }, m.entries, m.commit);
  if (last !== undefined) {
    send(raft, { type: 'MsgAppResp', to: m.from, index: last });
    return;
  }
  // Hint at where the logs may match. The leader's entries up to m.index have no higher
  // term than m.logTerm, so entries of a higher term here cannot be among them.
  const hint = log.findConflictByTerm(Math.min(m.index, log.lastIndex()), m.logTerm);
  send(raft, {
    type: 'MsgAppResp',
    to: m.from,
    index: m.index,
    reject: true,
    rejectHint: hint.index,
    logTerm: hint.term,
  });
}

function handleSnapshot(raft: Raft, m: Message): void {
  const { log } = raft;
  const restored = m.snapshot !== undefined && restore(raft, m.snapshot);
  send(raft, { type: 'MsgAppResp', to: m.from, index: restored ? log.lastIndex() : log.committed });
}

/**
 * Replaces the log and the membership by the Raft snapshot. False if nothing was replaced: the
 * snapshot is not newer than what is committed here, this node is not one of its members, or the
 * log has its last entry already.
 */
function restore(raft: Raft, snapshot: RaftSnapshot): boolean {
  const { log } = raft;
  const { index } = snapshot;
  if (index <= log.committed) return false;
  const membership = checkMembership(snapshot.membership);
  if (!memberIds(membership).includes(raft.id)) return false;
  if (log.matches(snapshot)) {
    log.commitTo(index);
    return false;
  }
  log.restore(snapshot);
  restoreMembership(raft, membership, index);
  raft.emit({ type: 'snapshot-restored', index });
  return true;
}
