// Activates a membership on startup, on an applied change, or from a snapshot. The active
// membership determines quorums and replication targets.
import { QedError } from '../../../core/base/errors.ts';
import { broadcastAppend, commitAcked, sendAppend } from './append.ts';
import { changeMembership, memberIds, type ConfChange, type Membership } from './membership.ts';
import { NONE } from './message.ts';
import type { Progress } from './progress.ts';
import { voterIds } from './quorum.ts';
import { newProgress, type Raft } from './raft.ts';
import { becomeFollower } from './roles.ts';

/**
 * Applies the change in the entry at `index`. If a newer Raft snapshot has arrived meanwhile, its
 * membership contains the change already.
 *
 * The change must be valid. The leader validates it unless `disableConfChangeValidation` is set, in
 * which case the caller is responsible.
 */
export function applyConfChange(raft: Raft, change: ConfChange, index: number): Membership {
  if (index <= raft.membershipIndex) return raft.membership;
  const changed = changeMembership(raft.membership, change);
  if ('refused' in changed) {
    throw new QedError('bug', `the membership change at ${index} is impossible: ${changed.refused}`);
  }
  const { membership, restarted } = changed;
  const progress = trackMembers(raft.progress, membership, restarted, newMember(raft));
  switchMembership(raft, membership, progress, index);
  return membership;
}

/** Replaces the membership and resets all replication progress. */
export function restoreMembership(raft: Raft, membership: Membership, index: number): void {
  switchMembership(raft, membership, trackMembers(new Map(), membership, new Set(), newMember(raft)), index);
}

/** Probing starts near the end of the log. The member's rejection reveals its last index. */
function newMember(raft: Raft): (learner: boolean) => Progress {
  const next = Math.max(raft.log.lastIndex(), 1);
  // A new member counts as active. Otherwise the next check for a quorum might depose the leader
  // before the member can respond.
  return (learner) => newProgress(raft, { next, learner, recentActive: true });
}

/**
 * Members keep their progress. New members start from scratch, and so do those that were removed
 * and added again in one change.
 */
export function trackMembers(
  tracked: ReadonlyMap<number, Progress>,
  membership: Membership,
  restarted: ReadonlySet<number>,
  fresh: (learner: boolean) => Progress,
): Map<number, Progress> {
  return new Map(
    memberIds(membership).map((id) => {
      const learner = membership.learners.includes(id);
      const known = restarted.has(id) ? undefined : tracked.get(id);
      const progress = known ?? fresh(learner);
      progress.learner = learner;
      return [id, progress];
    }),
  );
}

function switchMembership(
  raft: Raft,
  membership: Membership,
  progress: Map<number, Progress>,
  index: number,
): void {
  raft.membership = membership;
  raft.membershipIndex = index;
  raft.progress = progress;
  raft.emit({ type: 'membership-changed', index, membership });
  if (raft.role !== 'leader') return;
  const own = progress.get(raft.id);
  if (own === undefined || own.learner) {
    if (raft.options.stepDownOnRemoval) becomeFollower(raft, raft.term, NONE);
    return;
  }
  if (membership.voters.length === 0) return;
  replicateToMembers(raft);
  if (!voterIds(membership).includes(raft.leadTransferee)) raft.leadTransferee = NONE;
}

/**
 * With fewer voters, more entries may be committed now. New members get entries at once, without
 * waiting for the next proposal.
 */
function replicateToMembers(raft: Raft): void {
  if (commitAcked(raft)) {
    broadcastAppend(raft);
    return;
  }
  for (const id of raft.progress.keys()) {
    if (id !== raft.id) sendAppend(raft, id, false);
  }
}
