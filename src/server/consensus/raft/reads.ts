// Read indexes, as in section 6.4 of the dissertation (P2, P3).
import { assert } from '../../../core/base/errors.ts';
import { send, type Context } from './actions.ts';
import { READ_ID_BYTES } from './messages.ts';
import { sendCommitNotice, sendHeartbeat } from './sending.ts';
import { leaderOf, reachedByMajority, type Leader } from './state.ts';

/** The leader drops further requests, and their callers repeat them. */
export const MAX_WAITING_READS = 1024;

/** Asks the known leader for a read index. Without a leader, the request is dropped. */
export function requestRead(context: Context, readId: Uint8Array): void {
  const { state } = context;
  assert(readId.length === READ_ID_BYTES, 'the name of a read has the wrong length');
  const to = leaderOf(state);
  if (state.role.kind === 'leader') startRead(context, state.role, state.id, readId);
  else if (to !== undefined) send(context, { type: 'ReadIndex', from: state.id, to, readId });
}

/** Starts a new round of heartbeats, whose responses show that the node still leads. */
export function startRead(context: Context, leader: Leader, from: number, readId: Uint8Array): void {
  const { commitIndex, membership } = context.state;
  if (leader.reads.length >= MAX_WAITING_READS) return;
  // Whatever earlier leaders have committed lies before the start of this term.
  const readIndex = Math.max(commitIndex, leader.termStartIndex);
  leader.reads.push({ from, readId, readIndex, round: ++leader.round });
  for (const id of membership.voters) {
    const peer = leader.peers.get(id);
    if (peer) sendHeartbeat(context, leader, peer);
  }
}

/** Answers the reads whose round a majority of voters has answered. */
export function answerReads(context: Context, leader: Leader): void {
  const { state, actions } = context;
  const { reads } = leader;
  if (reads.length === 0 || state.commitIndex < leader.termStartIndex) return;
  const confirmedRound = reachedByMajority(state, leader, 'answeredRound', leader.round);
  while ((reads[0]?.round ?? Infinity) <= confirmedRound) {
    const { from, readId, readIndex } = reads.shift()!;
    const peer = leader.peers.get(from);
    if (peer) {
      sendCommitNotice(context, peer);
      send(context, { type: 'ReadIndexResponse', from: state.id, to: from, readId, readIndex });
    } else if (from === state.id) {
      actions.push({ type: 'answerRead', readId, readIndex });
    }
  }
}
