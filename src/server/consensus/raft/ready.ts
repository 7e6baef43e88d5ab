// A Ready is a batch of pending work, and the contract between the core and its driver.
//
// The driver works in this order, and finishes each step before it begins the next:
//
// 1. Save `hardState`, `entries` and `snapshot`. The write must be durable if `mustSync` is true or
//    there is a Raft snapshot.
// 2. Send `messages`.
// 3. Load `snapshot` into the state machine, apply `committedEntries`, and report the membership
//    changes among them (`applyConfChange`).
// 4. Call advance().
//
// Appends and heartbeats may be sent before step 1 completes, because they do not depend on local
// durability. All other messages must wait.
//
// With asyncStorageWrites, the same work is requested by MsgStorageAppend and MsgStorageApply, and
// all other messages may be sent immediately. A snapshot supersedes earlier apply requests, which
// are acknowledged without being executed.
import { appendThread, applyThread, message } from './message.ts';
import type { Entry, HardState, Message, RaftSnapshot } from './message.ts';
import type { Role } from './events.ts';
import type { Raft } from './raft.ts';
import type { ReadState } from './read-index.ts';

/** For information only. It is never saved. */
export interface SoftState {
  readonly lead: number;
  readonly role: Role;
}

export interface Ready {
  /** The new soft state, or undefined if it did not change. The same holds for `hardState`. */
  readonly softState: SoftState | undefined;
  readonly hardState: HardState | undefined;
  readonly readStates: readonly ReadState[];
  /**
   * Entries to append to the log on disk. They replace everything there from the index of the first
   * one on.
   */
  readonly entries: readonly Entry[];
  readonly snapshot: RaftSnapshot | undefined;
  readonly committedEntries: readonly Entry[];
  readonly messages: readonly Message[];
  readonly mustSync: boolean;
}

export function softState(raft: Raft): SoftState {
  return { lead: raft.lead, role: raft.role };
}

const EMPTY_HARD_STATE: HardState = { term: 0, vote: 0, commit: 0 };

export const isEmptyHardState = ({ term, vote, commit }: HardState): boolean =>
  term === 0 && vote === 0 && commit === 0;

export const sameHardState = (a: HardState, b: HardState): boolean =>
  a.term === b.term && a.vote === b.vote && a.commit === b.commit;

/** Builds the storage requests for a Ready when writes are asynchronous. */
export function storageMessages(raft: Raft, ready: Omit<Ready, 'messages'>): readonly Message[] {
  const requests: Message[] = [];
  const { entries, snapshot, hardState: changed, committedEntries } = ready;
  const waiting = raft.messagesAfterAppend;
  if (entries.length > 0 || changed !== undefined || snapshot !== undefined || waiting.length > 0) {
    const written = needsAppendResp(raft, snapshot) ? [storageAppendResp(raft, snapshot)] : [];
    // The leader's acknowledgement to itself comes first, because it reads the terms of entries
    // that are still in memory. The second response removes them from there.
    const responses = [...waiting, ...written];
    const { term, vote, commit } = changed ?? EMPTY_HARD_STATE;
    const type = 'MsgStorageAppend';
    requests.push(
      message({ type, to: appendThread, from: raft.id, entries, snapshot, responses, term, vote, commit }),
    );
  }
  if (committedEntries.length > 0) {
    const responses = [storageApplyResp(raft, committedEntries)];
    requests.push(
      message({
        type: 'MsgStorageApply',
        to: applyThread,
        from: raft.id,
        entries: committedEntries,
        responses,
      }),
    );
  }
  return requests;
}

/** The hard state in a MsgStorageAppend. Undefined if unchanged, which is encoded as all zeros. */
export function hardStateToSave({ term, vote, commit }: Message): HardState | undefined {
  const state = { term, vote, commit };
  return isEmptyHardState(state) ? undefined : state;
}

/** The messages that the node sends to itself when the work of a Ready is done. */
export function stepsAfter(raft: Raft, ready: Ready): readonly Message[] {
  const steps = raft.messagesAfterAppend.filter(({ to }) => to === raft.id);
  if (needsAppendResp(raft, ready.snapshot)) steps.push(storageAppendResp(raft, ready.snapshot));
  if (ready.committedEntries.length > 0) steps.push(storageApplyResp(raft, ready.committedEntries));
  return steps;
}

function needsAppendResp(raft: Raft, snapshot: RaftSnapshot | undefined): boolean {
  return raft.log.unstable.entries.length > 0 || snapshot !== undefined;
}

/**
 * Reports the unstable entries as stored. The report names the last unstable entry, also if an
 * earlier write has saved it. The report of that earlier write may have been dropped because the
 * term changed in between, and then nothing else would report the entry.
 */
function storageAppendResp(raft: Raft, snapshot: RaftSnapshot | undefined): Message {
  const last = raft.log.unstable.entries.length > 0 ? raft.log.last() : { index: 0, term: 0 };
  return message({
    type: 'MsgStorageAppendResp',
    to: raft.id,
    from: appendThread,
    term: raft.term,
    index: last.index,
    logTerm: last.term,
    snapshot,
  });
}

function storageApplyResp(raft: Raft, entries: readonly Entry[]): Message {
  return message({ type: 'MsgStorageApplyResp', to: raft.id, from: applyThread, entries });
}
