// When the leader commits, and when it tells the other members (R1, R13).
import type { Context } from './actions.ts';
import { isOwedCommit, sendCommitNotice } from './sending.ts';
import { reachedByMajority, type Leader, type RaftState } from './state.ts';

/** Commits what a majority of voters holds durably, if that ends with an entry of this term. */
export function advanceCommit({ state }: Context, leader: Leader): void {
  const index = reachedByMajority(state, leader, 'matchIndex', state.log.durableIndex);
  if (index > state.commitIndex && index >= leader.termStartIndex) state.commitIndex = index;
}

/** Sends every commit notice that is held back. */
export function announceCommit(context: Context): void {
  const { role } = context.state;
  if (role.kind === 'leader') for (const peer of role.peers.values()) sendCommitNotice(context, peer);
}

/** Sends the commit index to the members at which a client waits. */
export function announceCommitToClients(context: Context, leader: Leader): void {
  for (const peer of leader.peers.values()) if (peer.clientTicksLeft > 0) sendCommitNotice(context, peer);
}

/** Keeps the driver's timer running exactly while some commit notice is held back. */
export function updateNoticeTimer({ state, actions }: Context): void {
  const isOn = holdsNotice(state);
  if (isOn === state.isNoticeTimerOn) return;
  state.isNoticeTimerOn = isOn;
  actions.push({ type: 'noticeTimer', isOn });
}

function holdsNotice(state: RaftState): boolean {
  if (state.role.kind !== 'leader') return false;
  for (const peer of state.role.peers.values()) if (isOwedCommit(state, peer)) return true;
  return false;
}
