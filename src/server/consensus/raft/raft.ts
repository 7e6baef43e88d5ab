// The state of a Raft node and shared helpers. The core consists of functions over this state:
// roles (transitions), campaign (elections), append (replication), leader, follower and candidate
// (handlers), conf-change (membership) and step (the entry point).
import { assert } from '../../../core/base/errors.ts';
import type { RaftLog } from './log.ts';
import type { Membership } from './membership.ts';
import {
  message,
  NONE,
  type HardState,
  type Message,
  type MessageFields,
  type MessageType,
} from './message.ts';
import { Progress, type ProgressFields } from './progress.ts';
import type { ReadIndex, ReadState } from './read-index.ts';
import type { RaftListener, Role } from './events.ts';
import type { LogStorage } from './storage.ts';

/** Times are in ticks and sizes in bytes. Infinity means no limit. */
export interface RaftOptions {
  readonly id: number;
  readonly storage: LogStorage;
  /** Returns a random integer from 0 to `limit` - 1. */
  readonly random: (limit: number) => number;
  readonly onEvent: RaftListener;
  /**
   * The last index that the application has applied before the start. Entries up to here are not
   * handed out again.
   */
  readonly applied: number;
  /** Election timeout. Randomized between this value and twice this value. */
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /**
   * Requests writes through local messages instead of Ready and advance(), so they can be
   * pipelined.
   */
  readonly asyncStorageWrites: boolean;
  readonly maxSizePerMessage: number;
  /** Limits the entries that are handed out for applying and not yet reported as applied. */
  readonly maxApplyingSize: number;
  /** Proposals are dropped while more data than this is uncommitted. */
  readonly maxUncommittedSize: number;
  readonly maxInflightMessages: number;
  readonly maxInflightBytes: number;
  /**
   * The leader steps down when it has lost contact with a quorum. Followers with an active leader
   * ignore vote requests.
   */
  readonly checkQuorum: boolean;
  /** How many election timeouts in a row must pass without that contact. */
  readonly quorumTimeouts: number;
  /**
   * Runs a pre-vote before incrementing the term, so a reconnecting node cannot disrupt the leader.
   */
  readonly preVote: boolean;
  /** `safe` reads are confirmed by a quorum. `lease-based` reads assume bounded clock drift. */
  readonly readOnly: 'safe' | 'lease-based';
  readonly disableProposalForwarding: boolean;
  readonly disableConfChangeValidation: boolean;
  readonly stepDownOnRemoval: boolean;
}

export interface Raft {
  readonly options: RaftOptions;
  readonly id: number;
  readonly log: RaftLog;
  readonly emit: RaftListener;

  role: Role;
  term: number;
  vote: number;
  lead: number;

  membership: Membership;
  /** The index of the last entry or Raft snapshot that `membership` takes into account. */
  membershipIndex: number;
  /** The progress of every member, in ascending order of ids. */
  progress: Map<number, Progress>;
  votes: Map<number, boolean>;

  /** These messages may be sent at once. */
  messages: Message[];
  /**
   * These messages may be sent only when everything up to now is on disk. Some are addressed to
   * this node itself.
   */
  messagesAfterAppend: Message[];

  leadTransferee: number;
  /**
   * No membership change is accepted until everything up to this index is applied, because only one
   * may be in flight.
   */
  pendingConfIndex: number;
  /** An estimate of the leader's uncommitted data in bytes. It is never too high. */
  uncommittedSize: number;

  reads: ReadIndex;
  /** Reads received before this leader committed an entry in its term. */
  waitingReads: Message[];
  readStates: ReadState[];

  electionElapsed: number;
  heartbeatElapsed: number;
  /** The election timeouts in a row in which this leader has not heard from a quorum. */
  quorumMisses: number;
  /**
   * The number of ticks without a message from a leader after which this node starts an election.
   */
  randomizedElectionTimeout: number;
}

/** The handler of each message type in a role. A role ignores the types that it does not list. */
export type Handlers = { readonly [Type in MessageType]?: (raft: Raft, m: Message) => void };

/**
 * Why an input had no effect. A dropped proposal may be repeated later. The other two inputs must
 * never be stepped.
 */
export type StepError = 'proposal-dropped' | 'local-message' | 'unknown-peer';

export function hardState(raft: Raft): HardState {
  return { term: raft.term, vote: raft.vote, commit: raft.log.committed };
}

/**
 * Queues a message. Votes and acknowledgements are held until the state they report is durable. So
 * are rejections, which may depend on an unsaved term or log.
 */
export function send(raft: Raft, fields: MessageFields): void {
  const { type } = fields;
  const vote =
    type === 'MsgVote' || type === 'MsgVoteResp' || type === 'MsgPreVote' || type === 'MsgPreVoteResp';
  assert(vote === ((fields.term ?? 0) !== 0), 'only the messages of an election name their term');
  const unbound = type === 'MsgProp' || type === 'MsgReadIndex';
  const term = fields.term ?? (unbound ? 0 : raft.term);
  const from = fields.from === undefined || fields.from === NONE ? raft.id : fields.from;
  const queued = message(fields, from, term);
  if (type === 'MsgAppResp' || type === 'MsgVoteResp' || type === 'MsgPreVoteResp') {
    raft.messagesAfterAppend.push(queued);
  } else {
    assert(queued.to !== raft.id, 'a message is addressed to its sender');
    raft.messages.push(queued);
  }
}

export function newProgress(
  raft: Raft,
  fields: Pick<ProgressFields, 'next' | 'learner' | 'recentActive'>,
): Progress {
  const { maxInflightMessages, maxInflightBytes } = raft.options;
  return new Progress({ ...fields, maxInflightMessages, maxInflightBytes });
}

/**
 * True if this node may become leader: it is a voter, and no Raft snapshot is about to replace its
 * state.
 */
export function isPromotable(raft: Raft): boolean {
  const own = raft.progress.get(raft.id);
  return own !== undefined && !own.learner && raft.log.unstable.snapshot === undefined;
}
