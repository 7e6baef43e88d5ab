// Leader-side replication: appends to the local log, sends entries, snapshots and heartbeats, and
// advances the commit index. Each member's Progress provides flow control.
import { assert } from '../../../core/base/errors.ts';
import { payloadSize, type Entry } from './message.ts';
import type { Progress } from './progress.ts';
import { committedIndex } from './quorum.ts';
import { send, type Raft } from './raft.ts';

/** Assigns indexes and appends. Returns false if the uncommitted size limit is exceeded. */
export function appendEntries(raft: Raft, proposed: readonly Pick<Entry, 'type' | 'data'>[]): boolean {
  const next = raft.log.lastIndex() + 1;
  const entries = proposed.map(({ type, data }, at) => ({ term: raft.term, index: next + at, type, data }));
  const size = payloadSize(entries);
  // If nothing is uncommitted, a proposal of any size is accepted. An entry without data is always
  // accepted, because new leaders need one, and so does leaving a joint membership.
  if (raft.uncommittedSize > 0 && size > 0 && raft.uncommittedSize + size > raft.options.maxUncommittedSize)
    return false;
  raft.uncommittedSize += size;
  raft.log.append(entries);
  // The leader acknowledges entries like every member: only when they are on its own disk.
  send(raft, { type: 'MsgAppResp', to: raft.id, index: raft.log.lastIndex() });
  return true;
}

export function broadcastAppend(raft: Raft): void {
  for (const id of raft.progress.keys()) {
    if (id !== raft.id) sendAppend(raft, id, true);
  }
}

/**
 * Sends the entries that the member needs next, together with the commit index. Sends a Raft
 * snapshot if these entries are compacted. Without entries to send, a message goes out only if
 * `evenIfEmpty`. Returns whether a message went out.
 */
export function sendAppend(raft: Raft, to: number, evenIfEmpty: boolean): boolean {
  const progress = raft.progress.get(to);
  assert(progress !== undefined, `cannot send an append to non-member ${to}`);
  if (progress.paused) return false;
  const index = progress.next - 1;
  const logTerm = raft.log.term(index);
  if (logTerm === undefined) return sendSnapshot(raft, to, progress);
  const entries = entriesFor(raft, progress);
  if (!evenIfEmpty && (entries === undefined || entries.length === 0)) return false;
  if (entries === undefined) return sendSnapshot(raft, to, progress);
  send(raft, { type: 'MsgApp', to, index, logTerm, entries, commit: raft.log.committed });
  progress.sentEntries(entries.length, payloadSize(entries));
  progress.sentCommit(raft.log.committed);
  return true;
}

/**
 * A member with a full window gets an empty message. If all messages in flight were lost, its
 * response starts replication again.
 */
function entriesFor(raft: Raft, progress: Progress): readonly Entry[] | undefined {
  if (progress.state === 'replicate' && progress.inflights.full) return [];
  return raft.log.entriesFrom(progress.next, raft.options.maxSizePerMessage);
}

function sendSnapshot(raft: Raft, to: number, progress: Progress): boolean {
  if (!progress.recentActive) return false;
  const snapshot = raft.log.snapshot();
  if (snapshot === undefined) return false;
  assert(snapshot.index > 0, `an empty Raft snapshot for ${to}`);
  progress.becomeSnapshot(snapshot.index);
  send(raft, { type: 'MsgSnap', to, snapshot });
  raft.emit({ type: 'snapshot-sent', to, index: snapshot.index });
  return true;
}

/** Heartbeats carry the number of the latest waiting read, if there is one. */
export function broadcastHeartbeat(raft: Raft): void {
  const context = raft.reads.context();
  for (const [to, progress] of raft.progress) {
    if (to === raft.id) continue;
    // Cap at the match index, because the member's log may diverge after it.
    const commit = Math.min(progress.match, raft.log.committed);
    send(raft, { type: 'MsgHeartbeat', to, commit, context });
    progress.sentCommit(commit);
  }
}

/**
 * Moves the commit index to the last entry that a quorum holds, if this entry is of the leader's
 * term.
 */
export function commitAcked(raft: Raft): boolean {
  const index = committedIndex(raft.membership, (id) => raft.progress.get(id)?.match);
  return raft.log.commitInTerm(index, raft.term);
}

export function hasCommittedInTerm(raft: Raft): boolean {
  return raft.log.term(raft.log.committed) === raft.term;
}
