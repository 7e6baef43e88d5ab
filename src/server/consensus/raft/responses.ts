// What the leader learns from a member's responses, and from the network: how much the member
// holds, and where to continue.
import { bisect } from '../../../core/base/bisect.ts';
import type { Context } from './actions.ts';
import { advanceCommit } from './commit.ts';
import { compactedIndex, termAt } from './log.ts';
import type { AppendEntriesResponse, Conflict, HeartbeatResponse } from './messages.ts';
import { sendEntries, sendHeartbeat, sendSnapshot } from './sending.ts';
import type { Leader, Peer } from './state.ts';

/** Handles an acknowledgement or a refusal of the current term. */
export function onAppendEntriesResponse(
  context: Context,
  leader: Leader,
  peer: Peer,
  response: AppendEntriesResponse,
): void {
  if (response.matchIndex > context.state.log.lastIndex) return;
  peer.silentTicks = 0;
  noteMatch(context, leader, peer, response.matchIndex);
  // After one lost message, the member refuses all that follow. The first refusal stops the
  // entries, and a single heartbeat finds out where to continue.
  if (!response.success && peer.isKeepingUp) {
    peer.isKeepingUp = false;
    sendHeartbeat(context, leader, peer);
  }
  sendEntries(context, leader, peer);
}

/** Handles the response to a heartbeat of the current term. */
export function onHeartbeatResponse(
  context: Context,
  leader: Leader,
  peer: Peer,
  { round, prevLogIndex, matchIndex, conflict }: HeartbeatResponse,
): void {
  if (round > leader.round || Math.max(prevLogIndex, matchIndex) > context.state.log.lastIndex) return;
  peer.silentTicks = 0;
  peer.answeredRound = Math.max(peer.answeredRound, round);
  noteMatch(context, leader, peer, matchIndex);
  if (round >= peer.correctedInRound) {
    if (conflict === undefined) continueAfter(peer, prevLogIndex);
    else if (prevLogIndex > peer.matchIndex) resolveConflict(context, leader, peer, conflict);
  }
  sendEntries(context, leader, peer);
}

/** Stops the entries to a member until it answers a heartbeat (R10). */
export function onUnreachable(peer: Peer, maySnapshotBeLost: boolean): void {
  peer.isKeepingUp = false;
  const { sentSnapshot } = peer;
  if (sentSnapshot && maySnapshotBeLost) sentSnapshot.ticksLeft = Math.min(sentSnapshot.ticksLeft, 1);
}

function noteMatch(context: Context, leader: Leader, peer: Peer, matchIndex: number): void {
  if (matchIndex <= peer.matchIndex) return;
  peer.matchIndex = matchIndex;
  const { inFlight } = peer;
  while ((inFlight[0]?.lastIndex ?? Infinity) <= matchIndex) peer.bytesInFlight -= inFlight.shift()!.bytes;
  if (peer.sentSnapshot && peer.sentSnapshot.index <= matchIndex) peer.sentSnapshot = undefined;
  continueAfter(peer, matchIndex);
  advanceCommit(context, leader);
}

/** Resumes the entries, if the member is known to have at least everything before `nextIndex`. */
function continueAfter(peer: Peer, index: number): void {
  if (index + 1 < peer.nextIndex) return;
  peer.nextIndex = index + 1;
  peer.isKeepingUp = true;
}

/** Moves `nextIndex` back to the first entry of the member's run that differs from the leader's. */
function resolveConflict(context: Context, leader: Leader, peer: Peer, conflict: Conflict): void {
  const { state, wal } = context;
  const compacted = compactedIndex(state, wal);
  // Two logs that share an entry share all before it, so the shared part of the run is a prefix.
  const first = Math.max(conflict.firstIndex, compacted);
  const differing = bisect(
    first,
    conflict.lastIndex + 1,
    (index) => termAt(state, wal, index) !== conflict.term,
  );
  peer.nextIndex = Math.max(differing, peer.matchIndex + 1);
  peer.isKeepingUp = differing > first;
  const { inFlight } = peer;
  while ((inFlight.at(-1)?.lastIndex ?? 0) >= peer.nextIndex) peer.bytesInFlight -= inFlight.pop()!.bytes;

  if (peer.nextIndex <= compacted) {
    sendSnapshot(context, peer);
    return;
  }
  // Heartbeats that are still on their way will report the same conflict, which is now dealt with.
  peer.correctedInRound = ++leader.round;
  if (!peer.isKeepingUp) sendHeartbeat(context, leader, peer);
}
