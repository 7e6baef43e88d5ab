// Converts Raft messages and states to trace events, mapping Raft ids to node names.
import { type Message } from '../raft/messages.ts';
import { leaderOf, type RaftState } from '../raft/state.ts';
import { type MessageEvent, type StateEvent } from './format.ts';
import { type Recorder } from './recorder.ts';

/** Maps a Raft id to a node name. */
export type NameOf = (id: number) => string;

export function stateEvent(
  at: number,
  state: Readonly<RaftState>,
  /** The last entry that was applied to the database. */
  applied: number,
  nameOf: NameOf,
): StateEvent {
  const { kind } = state.role;
  const leader = leaderOf(state);
  return {
    kind: 'state',
    at,
    node: nameOf(state.id),
    role: kind === 'preCandidate' ? 'candidate' : kind,
    term: state.currentTerm,
    leader: leader === undefined ? null : nameOf(leader),
    last: state.log.durableIndex,
    committed: state.commitIndex,
    applied,
  };
}

export function messageEvent(
  kind: MessageEvent['kind'],
  at: number,
  m: Message,
  nameOf: NameOf,
): MessageEvent {
  const { index = 0, entries = 0, isRefusal = false } = summaryOf(m);
  return {
    kind,
    at,
    from: nameOf(m.from),
    to: nameOf(m.to),
    type: m.type,
    term: 'term' in m ? m.term : 0,
    index,
    entries,
    ...(isRefusal ? { reject: true } : {}),
  };
}

/** What a trace says about a message, besides its type and term. */
function summaryOf(m: Message): { index?: number; entries?: number; isRefusal?: boolean } {
  switch (m.type) {
    case 'PreVote':
    case 'RequestVote':
    case 'TimeoutNow':
      return { index: m.lastLogIndex };
    case 'PreVoteResponse':
    case 'RequestVoteResponse':
      return { isRefusal: !m.voteGranted };
    case 'AppendEntries':
      return { index: m.prevLogIndex, entries: m.entries.length };
    case 'AppendEntriesResponse':
      return { index: m.matchIndex, isRefusal: !m.success };
    case 'Heartbeat':
      return { index: m.prevLogIndex };
    case 'HeartbeatResponse':
      return { index: m.prevLogIndex, isRefusal: m.conflict !== undefined };
    case 'InstallSnapshot':
      return { index: m.snapshot.index };
    case 'StaleTerm':
      return { isRefusal: true };
    case 'ForwardRecord':
      return { entries: 1 };
    case 'ReadIndex':
      return {};
    case 'ReadIndexResponse':
      return { index: m.readIndex };
  }
}

/** Returns a `LogWatcher` (embedded/replicated-log.ts) that feeds the recorder. */
export function watchRaft(recorder: Recorder, nameOf: NameOf) {
  return {
    message: (kind: MessageEvent['kind'], m: Message) =>
      recorder.record(messageEvent(kind, recorder.now(), m, nameOf)),
    state: (state: Readonly<RaftState>, applied: number) =>
      recorder.state(stateEvent(recorder.now(), state, applied, nameOf)),
  };
}
