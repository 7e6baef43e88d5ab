// Changes of role and term. All of them go through here, so that nothing of the old role is left
// over.
import { assert } from '../../../core/base/errors.ts';
import { appendEntries } from './append.ts';
import type { Role } from './events.ts';
import { NONE, noBytes } from './message.ts';
import { newProgress, type Raft } from './raft.ts';
import { ReadIndex } from './read-index.ts';

export function becomeFollower(raft: Raft, term: number, lead: number): void {
  reset(raft, term);
  raft.lead = lead;
  setRole(raft, 'follower');
}

/** Leaves term and vote unchanged, so that a failed pre-vote does not disrupt the cluster. */
export function becomePreCandidate(raft: Raft): void {
  assert(raft.role !== 'leader', 'a leader cannot become pre-candidate');
  raft.votes = new Map();
  raft.lead = NONE;
  setRole(raft, 'pre-candidate');
}

export function becomeCandidate(raft: Raft): void {
  assert(raft.role !== 'leader', 'a leader cannot become candidate');
  reset(raft, raft.term + 1);
  raft.vote = raft.id;
  setRole(raft, 'candidate');
}

export function becomeLeader(raft: Raft): void {
  assert(raft.role !== 'follower', 'a follower cannot become leader');
  reset(raft, raft.term);
  raft.lead = raft.id;
  setRole(raft, 'leader');
  const own = raft.progress.get(raft.id);
  assert(own !== undefined, 'a leader must be a member');
  own.becomeReplicate();
  own.recentActive = true;
  // The log may hold a membership change that is not applied yet. Instead of looking for it, the
  // leader accepts no new change until the whole log is applied.
  raft.pendingConfIndex = raft.log.lastIndex();
  // Append the leader's first own entry. Entries of earlier terms are committed together with it.
  const accepted = appendEntries(raft, [{ type: 'EntryNormal', data: noBytes }]);
  assert(accepted, "a new leader's empty entry was dropped");
}

function setRole(raft: Raft, role: Role): void {
  raft.role = role;
  raft.emit({ type: 'role-changed', role, term: raft.term });
}

function reset(raft: Raft, term: number): void {
  if (raft.term !== term) {
    raft.term = term;
    raft.vote = NONE;
  }
  raft.lead = NONE;
  raft.leadTransferee = NONE;
  raft.electionElapsed = 0;
  raft.heartbeatElapsed = 0;
  raft.quorumMisses = 0;
  const { electionTicks, random } = raft.options;
  raft.randomizedElectionTimeout = electionTicks + random(electionTicks);
  raft.votes = new Map();
  const last = raft.log.lastIndex();
  for (const [id, { learner }] of raft.progress) {
    const progress = newProgress(raft, { next: last + 1, learner, recentActive: false });
    if (id === raft.id) progress.match = last;
    raft.progress.set(id, progress);
  }
  raft.pendingConfIndex = 0;
  raft.uncommittedSize = 0;
  raft.reads = new ReadIndex();
  raft.waitingReads = [];
}
