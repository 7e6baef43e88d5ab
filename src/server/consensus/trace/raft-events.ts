// Converts Raft messages and status to trace events, mapping Raft ids to node names.
import { NONE, type Message, type SentType } from '../raft/message.ts';
import { type Status } from '../raft/node.ts';
import { type MessageEvent, type StateEvent } from './format.ts';
import { type Recorder } from './recorder.ts';

/** Maps a Raft id to a node name. */
export type NameOf = (id: number) => string;

export function stateEvent(
  at: number,
  { id, hardState, softState }: Pick<Status, 'id' | 'hardState' | 'softState'>,
  /** The last entry in the log, and the last that was applied to the database. */
  { last, applied }: Pick<StateEvent, 'last' | 'applied'>,
  nameOf: NameOf,
): StateEvent {
  const { role, lead } = softState;
  return {
    kind: 'state',
    at,
    node: nameOf(id),
    role: role === 'pre-candidate' ? 'candidate' : role,
    term: hardState.term,
    leader: lead === NONE ? null : nameOf(lead),
    last,
    committed: hardState.commit,
    applied,
  };
}

/** Accepts only peer messages, not local message types. */
export function messageEvent(
  kind: MessageEvent['kind'],
  at: number,
  { type, from, to, term, index, entries, reject }: Message,
  nameOf: NameOf,
): MessageEvent {
  return {
    kind,
    at,
    from: nameOf(from),
    to: nameOf(to),
    type: type as SentType,
    term,
    index,
    entries: entries.length,
    ...(reject ? { reject } : {}),
  };
}

/** Returns a `LogWatcher` (embedded/replicated-log.ts) that feeds the recorder. */
export function watchRaft(recorder: Recorder, nameOf: NameOf) {
  return {
    message: (kind: MessageEvent['kind'], m: Message) =>
      recorder.record(messageEvent(kind, recorder.now(), m, nameOf)),
    state: (status: Status, log: Pick<StateEvent, 'last' | 'applied'>) =>
      recorder.state(stateEvent(recorder.now(), status, log, nameOf)),
  };
}
