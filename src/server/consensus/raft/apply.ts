// Applying committed entries, which is when membership changes take effect (M2).
import { report, type Context } from './actions.ts';
import { advanceCommit } from './commit.ts';
import { updatePeers } from './leader.ts';
import { knownTermAt } from './log.ts';
import { applyChange, type Change } from './membership.ts';
import { becomeFollower } from './roles.ts';
import { sendCommitNotice, sendHeartbeat } from './sending.ts';
import type { Leader } from './state.ts';
import { isTermDurable } from './writes.ts';

/** Applies every entry that is both committed and durable (R5). */
export function applyCommitted(context: Context): void {
  const { state } = context;
  const { log } = state;
  // After a crash, the node must not be back in a term whose leader lacks an applied entry.
  if (!isTermDurable(state)) return;
  // A change can commit further entries, so the limit is computed anew in each round.
  for (;;) {
    const limit = Math.min(state.commitIndex, log.durableIndex);
    if (limit <= state.lastApplied) return;
    const next = log.changes[0];
    if (next && next.index <= limit) {
      log.changes.shift();
      takeEffect(context, next.index, next.change);
    } else {
      markApplied(context, limit, undefined);
    }
  }
}

function takeEffect(context: Context, index: number, change: Change): void {
  const { state } = context;
  const { role } = state;
  if (role.kind === 'leader') {
    // A removed member gets no further message from this leader (R13).
    for (const peer of role.peers.values()) {
      if (peer.isKeepingUp) sendCommitNotice(context, peer);
      else sendHeartbeat(context, role, peer);
    }
  }
  state.membership = applyChange(state.membership, change);
  markApplied(context, index, change);
  report(context, { event: 'change-applied', kind: change.kind, id: change.id, index });
  if (role.kind === 'leader') leadNewMembership(context, role);
}

function leadNewMembership(context: Context, leader: Leader): void {
  const { id, membership, currentTerm } = context.state;
  if (!membership.voters.includes(id)) {
    becomeFollower(context, currentTerm);
    return;
  }
  if (leader.transfer && !membership.voters.includes(leader.transfer.target)) leader.transfer = undefined;
  updatePeers(context, leader);
  advanceCommit(context, leader);
}

function markApplied({ state, wal, actions }: Context, index: number, change: Change | undefined): void {
  const { role } = state;
  if (role.kind === 'leader') {
    for (const size of role.unappliedSizes.splice(0, index - state.lastApplied)) role.unappliedBytes -= size;
  }
  state.lastApplied = index;
  const term = knownTermAt(state, wal, index);
  actions.push({ type: 'apply', applied: { index, term, membership: state.membership, change } });
}
