// Cluster membership. Memberships are immutable: a change returns a new one or is rejected.
//
// A change of one voter takes effect at once. A larger change goes through a joint membership. In
// it both the old voters (`votersOutgoing`) and the new ones (`voters`) have to agree. A second
// change leaves it.
//
// Invariants:
//   - Every list is sorted and has no duplicates.
//   - No member is both voter and learner. An outgoing voter that is being demoted stays in
//     `learnersNext` until the joint membership is left.
//   - `votersOutgoing` and `learnersNext` are empty unless the membership is joint.
import { assert } from '../../../core/base/errors.ts';
import { ascending, type Voters } from './quorum.ts';

export interface Membership extends Voters {
  /** Learners receive the log but do not vote. */
  readonly learners: readonly number[];
  readonly learnersNext: readonly number[];
  /** The leader leaves the joint membership by itself, as soon as the change is applied. */
  readonly autoLeave: boolean;
}

export interface Change {
  /** `update` leaves the membership unchanged. Applications use it to replicate member metadata. */
  readonly type: 'voter' | 'learner' | 'remove' | 'update';
  readonly id: number;
}

/**
 * `auto` applies a single change directly and uses joint consensus for several. `implicit` always
 * uses joint consensus and leaves it automatically. With `explicit`, the application must leave it.
 */
export type Transition = 'auto' | 'implicit' | 'explicit';

export interface ConfChange {
  readonly transition: Transition;
  /** An empty list with `auto` means: leave the joint membership. */
  readonly changes: readonly Change[];
  readonly context: Uint8Array;
}

/**
 * The new membership or the rejection reason. `restarted` lists removed (and possibly re-added)
 * members, whose progress must be reset.
 */
export type ChangeResult =
  | { readonly membership: Membership; readonly restarted: ReadonlySet<number> }
  | { readonly refused: string };

export const noMembers: Membership = {
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};

export const isJoint = (membership: Membership): boolean => membership.votersOutgoing.length > 0;

/** All voters and learners, in ascending order. */
export function memberIds(membership: Membership): readonly number[] {
  return ascending([...membership.voters, ...membership.votersOutgoing, ...membership.learners]);
}

export function changeMembership(from: Membership, change: ConfChange): ChangeResult {
  const { transition, changes } = change;
  if (transition === 'auto' && changes.length === 0) return leaveJoint(from);
  if (transition === 'auto' && changes.length === 1) return simpleChange(from, changes);
  return enterJoint(from, changes, transition !== 'explicit');
}

export function simpleChange(from: Membership, changes: readonly Change[]): ChangeResult {
  if (isJoint(from)) return { refused: "can't apply simple config change in joint config" };
  const changed = applyChanges(from, changes);
  if ('refused' in changed) return changed;
  const { voters } = changed.membership;
  const added = voters.filter((id) => !from.voters.includes(id)).length;
  const removed = from.voters.filter((id) => !voters.includes(id)).length;
  if (added + removed > 1) return { refused: 'more than one voter changed without entering joint config' };
  return changed;
}

export function enterJoint(from: Membership, changes: readonly Change[], autoLeave: boolean): ChangeResult {
  if (isJoint(from)) return { refused: 'config is already joint' };
  if (from.voters.length === 0) return { refused: "can't make a zero-voter config joint" };
  return applyChanges({ ...from, votersOutgoing: from.voters, autoLeave }, changes);
}

export function leaveJoint(from: Membership): ChangeResult {
  if (!isJoint(from)) return { refused: "can't leave a non-joint config" };
  const membership = {
    voters: from.voters,
    votersOutgoing: [],
    learners: ascending([...from.learners, ...from.learnersNext]),
    learnersNext: [],
    autoLeave: false,
  };
  return { membership, restarted: new Set() };
}

/** Applies the changes in order. The outgoing voters are unaffected. */
function applyChanges(from: Membership, changes: readonly Change[]): ChangeResult {
  const restarted = new Set<number>();
  let membership = from;
  for (const { type, id } of changes) {
    // Id 0 marks a change that the application withdrew after it was proposed.
    if (type === 'update' || id === 0) continue;
    const outgoing = from.votersOutgoing.includes(id);
    const rest = without(membership, id);
    if (type === 'voter') membership = { ...rest, voters: ascending([...rest.voters, id]) };
    else if (type === 'remove') membership = rest;
    else if (outgoing) membership = { ...rest, learnersNext: ascending([...rest.learnersNext, id]) };
    else membership = { ...rest, learners: ascending([...rest.learners, id]) };
    if (type === 'remove' && !outgoing) restarted.add(id);
  }
  if (membership.voters.length === 0) return { refused: 'removed all voters' };
  return { membership, restarted };
}

function without(membership: Membership, id: number): Membership {
  const others = (ids: readonly number[]) => ids.filter((other) => other !== id);
  const { voters, learners, learnersNext } = membership;
  return {
    ...membership,
    voters: others(voters),
    learners: others(learners),
    learnersNext: others(learnersNext),
  };
}

/**
 * Checks a membership that was read from disk or came from a peer, and sorts its lists. Throws if
 * it breaks an invariant.
 */
export function checkMembership(from: Membership): Membership {
  const membership = {
    voters: ascending(from.voters),
    votersOutgoing: ascending(from.votersOutgoing),
    learners: ascending(from.learners),
    learnersNext: ascending(from.learnersNext),
    autoLeave: from.autoLeave,
  };
  const { voters, votersOutgoing, learners, learnersNext, autoLeave } = membership;
  const inOutgoing = (id: number) => votersOutgoing.includes(id);
  assert(!learners.some((id) => voters.includes(id) || inOutgoing(id)), 'a member is both voter and learner');
  assert(learnersNext.every(inOutgoing), 'a pending learner is not an outgoing voter');
  assert(isJoint(membership) || !autoLeave, 'a membership that is not joint cannot be left');
  return membership;
}
