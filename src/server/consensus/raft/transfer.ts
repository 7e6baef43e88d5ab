// Leadership transfer, as in section 3.10 of the dissertation (T1, T2).
import { report, send, type Context } from './actions.ts';
import { applyCommitted } from './apply.ts';
import { mayCampaign, startElection } from './election.ts';
import { agree } from './follower.ts';
import type { TimeoutNow } from './messages.ts';
import type { Follower, Leader, Peer } from './state.ts';

/** Starts, replaces or cancels a transfer. Repeating a request does not extend the transfer. */
export function requestTransfer(context: Context, target: number): void {
  const { id, role, membership, electionTicks } = context.state;
  if (role.kind !== 'leader' || !membership.voters.includes(target) || role.transfer?.target === target)
    return;
  if (target === id) {
    role.transfer = undefined;
    return;
  }
  role.transfer = { target, ticksLeft: electionTicks };
  report(context, { event: 'transfer-started', target });
  handOverIfReady(context, role, role.peers.get(target)!);
}

/**
 * Tells the target to campaign, if it holds the whole log. Every response of the target leads here,
 * so a lost `TimeoutNow` is repeated after the next heartbeat.
 */
export function handOverIfReady(context: Context, leader: Leader, peer: Peer): void {
  const { id, currentTerm, log, commitIndex } = context.state;
  if (leader.transfer?.target !== peer.id || peer.matchIndex < log.lastIndex) return;
  send(context, {
    type: 'TimeoutNow',
    from: id,
    to: peer.id,
    term: currentTerm,
    lastLogIndex: log.lastIndex,
    leaderCommit: commitIndex,
  });
}

/** Campaigns without a pre-vote. */
export function onTimeoutNow(context: Context, follower: Follower, request: TimeoutNow): void {
  const { state } = context;
  // The log does not grow during a transfer, so a longer log shows that the transfer has ended.
  if (state.log.lastIndex !== request.lastLogIndex || state.log.lastTerm !== request.term) return;
  // The node has acknowledged its whole log, so it can apply any change, such as its own promotion.
  agree(state, follower, request.lastLogIndex, request.leaderCommit);
  applyCommitted(context);
  if (mayCampaign(state)) startElection(context, true);
}
