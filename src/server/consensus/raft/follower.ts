// The follower's side of replication: entries, heartbeats and snapshots from the leader.
import { bisect } from '../../../core/base/bisect.ts';
import { assert } from '../../../core/base/errors.ts';
import { send, type Context } from './actions.ts';
import { append, compactedIndex, damagedLog, discardAfter, knownTermAt, termAt } from './log.ts';
import { isMember } from './membership.ts';
import type { AppendEntries, Conflict, Heartbeat, InstallSnapshot } from './messages.ts';
import type { Follower, RaftState } from './state.ts';
import { isTermDurable, startWrite } from './writes.ts';

/** Follows the paper's figure 2, except that `acknowledge` sends a successful response later. */
export function onAppendEntries(context: Context, follower: Follower, request: AppendEntries): void {
  const { state, wal } = context;
  const { log } = state;
  const { prevLogIndex, entries } = request;
  if (!hasEntry(context, prevLogIndex, request.prevLogTerm)) {
    respond(context, follower, request.from, false);
    return;
  }
  let held = 0;
  while (held < entries.length && hasEntry(context, entries[held]!.index, entries[held]!.term)) held++;
  const missing = held === 0 ? entries : entries.slice(held);
  const lastHeld = prevLogIndex + held;
  if (missing.length > 0 && lastHeld < log.lastIndex) {
    const lastTerm = knownTermAt(state, wal, lastHeld);
    discardAfter(state, lastHeld);
    log.lastIndex = lastHeld;
    log.lastTerm = lastTerm;
  }
  for (const entry of missing) append(log, entry);
  // The commit index moves before the write starts, so that the write covers earlier changes (M4).
  agree(state, follower, prevLogIndex + entries.length, request.leaderCommit);
  if (missing.length > 0) startWrite(context, missing);
}

/** Answers at once, with what is durable so far (R8). */
export function onHeartbeat(context: Context, follower: Follower, request: Heartbeat): void {
  const { state } = context;
  const { prevLogIndex, matchIndex } = request;
  const isHeld = hasEntry(context, prevLogIndex, request.prevLogTerm);
  if (matchIndex > state.log.lastIndex || (!isHeld && prevLogIndex <= matchIndex)) {
    throw damagedLog(`the log lacks entries up to index ${matchIndex}, which this node had acknowledged`);
  }
  if (isHeld) agree(state, follower, prevLogIndex, request.leaderCommit);
  follower.acknowledgedIndex = durableMatch(state, follower);
  send(context, {
    type: 'HeartbeatResponse',
    from: state.id,
    to: request.from,
    term: state.currentTerm,
    round: request.round,
    prevLogIndex,
    matchIndex: follower.acknowledgedIndex,
    conflict: isHeld ? undefined : conflictAt(context, prevLogIndex),
  });
}

/** Replaces the log by the snapshot, unless the log already has the snapshot's last entry (S5). */
export function onInstallSnapshot(context: Context, follower: Follower, { snapshot }: InstallSnapshot): void {
  const { state } = context;
  const { log } = state;
  const { index, term } = snapshot;
  if (hasEntry(context, index, term)) {
    agree(state, follower, index, index);
  } else if (isMember(snapshot.membership, state.id)) {
    discardAfter(state, state.lastApplied);
    log.pendingSnapshot = { index, term };
    log.lastIndex = index;
    log.lastTerm = term;
    agree(state, follower, index, index);
    startWrite(context, [], snapshot);
  }
}

/** Tells the leader if more of its log has become durable here (R5). */
export function acknowledge(context: Context, follower: Follower): void {
  if (follower.leaderId !== undefined && durableMatch(context.state, follower) > follower.acknowledgedIndex) {
    respond(context, follower, follower.leaderId, true);
  }
}

/** Notes that the log equals the leader's up to `index`, and commits within that part. */
export function agree(state: RaftState, follower: Follower, index: number, leaderCommit: number): void {
  follower.agreedIndex = Math.max(follower.agreedIndex, index);
  state.commitIndex = Math.max(state.commitIndex, Math.min(leaderCommit, index));
}

function respond(context: Context, follower: Follower, to: number, success: boolean): void {
  const { state } = context;
  const matchIndex = (follower.acknowledgedIndex = durableMatch(state, follower));
  send(context, {
    type: 'AppendEntriesResponse',
    from: state.id,
    to,
    term: state.currentTerm,
    success,
    matchIndex,
  });
}

/**
 * How much of the leader's log survives a crash. Nothing is certain until the term is durable: back
 * in an earlier term, the node could let an earlier leader overwrite its entries.
 */
function durableMatch(state: RaftState, follower: Follower): number {
  return isTermDurable(state) ? Math.min(follower.agreedIndex, state.log.durableIndex) : 0;
}

/** True if the log has the leader's entry. A compacted entry is committed, so the leader has it. */
function hasEntry({ state, wal }: Context, index: number, term: number): boolean {
  if (termAt(state, wal, index) === term || index < compactedIndex(state, wal)) return true;
  assert(index > state.commitIndex, 'the leader contradicts a committed entry');
  return false;
}

/** Describes a whole term of the log, which the leader can then skip (paper, section 5.3). */
function conflictAt({ state, wal }: Context, prevLogIndex: number): Conflict {
  const lastIndex = Math.min(prevLogIndex, state.log.lastIndex);
  const term = knownTermAt(state, wal, lastIndex);
  const firstIndex = bisect(state.commitIndex, lastIndex, (index) => termAt(state, wal, index) === term);
  return { term, firstIndex, lastIndex };
}
