// The Raft core as its driver uses it. Inputs go in (tick, step, propose, …), a Ready comes out,
// and the driver calls advance() when the work in it is done. Every call returns at once, and
// nothing happens between calls. A node has one driver, which makes one call at a time.
import { assert, QedError } from '../../../core/base/errors.ts';
import { encodeChange } from './conf-change-codec.ts';
import { RaftLog } from './log.ts';
import { checkMembership, type ConfChange, type Membership } from './membership.ts';
import {
  isLocal,
  isLocalTarget,
  isResponse,
  message,
  NONE,
  type Entry,
  type HardState,
  type Message,
} from './message.ts';
import type { Progress } from './progress.ts';
import { hardState, type Raft, type RaftOptions, type StepError } from './raft.ts';
import { ReadIndex } from './read-index.ts';
import {
  isEmptyHardState,
  sameHardState,
  softState,
  stepsAfter,
  storageMessages,
  type Ready,
  type SoftState,
} from './ready.ts';
import { applyConfChange, restoreMembership } from './conf-change.ts';
import { becomeFollower } from './roles.ts';
import { step, tick } from './step.ts';

/** `id`, `storage` and `random` are required. */
export type NodeOptions = Pick<RaftOptions, 'id' | 'storage' | 'random'> & Partial<RaftOptions>;

const defaults: Omit<RaftOptions, 'id' | 'storage' | 'random' | 'maxApplyingSize'> = {
  onEvent: () => undefined,
  applied: 0,
  electionTicks: 10,
  heartbeatTicks: 1,
  asyncStorageWrites: false,
  maxSizePerMessage: 1 << 20,
  maxUncommittedSize: Infinity,
  maxInflightMessages: 256,
  maxInflightBytes: Infinity,
  checkQuorum: false,
  quorumTimeouts: 1,
  preVote: false,
  readOnly: 'safe',
  disableProposalForwarding: false,
  disableConfChangeValidation: false,
  stepDownOnRemoval: false,
};

export interface Status {
  readonly id: number;
  readonly hardState: HardState;
  readonly softState: SoftState;
  readonly leadTransferee: number;
  readonly membership: Membership;
  /**
   * The progress of every member, or empty if this node is not the leader. This is not a copy, so
   * read it before the next call.
   */
  readonly progress: ReadonlyMap<number, Progress>;
}

const NO_PROGRESS: Status['progress'] = new Map();

export class RaftNode {
  readonly #raft: Raft;
  #lastSoftState: SoftState;
  #lastHardState: HardState;
  #stepsOnAdvance: readonly Message[] = [];

  constructor(options: NodeOptions) {
    this.#raft = createRaft(options);
    this.#lastSoftState = softState(this.#raft);
    this.#lastHardState = hardState(this.#raft);
  }

  // --- inputs

  tick(): void {
    tick(this.#raft);
  }

  /**
   * Handles a peer message or storage response. The driver must authenticate `from`. The content is
   * trusted as Raft trusts any member.
   */
  step(m: Message): StepError | undefined {
    if (isLocal(m.type) && !isLocalTarget(m.from)) return 'local-message';
    if (isResponse(m.type) && !isLocalTarget(m.from) && !this.#raft.progress.has(m.from))
      return 'unknown-peer';
    return step(this.#raft, m);
  }

  propose(data: Uint8Array): StepError | undefined {
    return this.#propose({ term: 0, index: 0, type: 'EntryNormal', data });
  }

  /**
   * Proposes a membership change. It takes effect when it is committed and the driver passes it to
   * `applyConfChange`. If another change is still in flight, the leader turns this one into an
   * empty entry.
   */
  proposeConfChange(
    change: ConfChange,
    type: 'EntryConfChange' | 'EntryConfChangeV2' = 'EntryConfChangeV2',
  ): StepError | undefined {
    return this.#propose({ term: 0, index: 0, type, data: encodeChange(change) });
  }

  #propose(entry: Entry): StepError | undefined {
    return step(this.#raft, message({ type: 'MsgProp', from: this.#raft.id, entries: [entry] }));
  }

  /**
   * The driver calls this for each committed membership change. It needs the returned membership
   * for its own state and for Raft snapshots.
   */
  applyConfChange(change: ConfChange, index: number): Membership {
    return applyConfChange(this.#raft, change, index);
  }

  campaign(): void {
    step(this.#raft, message({ type: 'MsgHup' }));
  }

  transferLeadership(to: number): void {
    step(this.#raft, message({ type: 'MsgTransferLeader', from: to }));
  }

  forgetLeader(): void {
    step(this.#raft, message({ type: 'MsgForgetLeader' }));
  }

  /**
   * Requests the index that must be applied before a linearizable read. The result arrives in a
   * Ready with the same context. Requests can be lost, so the caller must retry.
   */
  readIndex(context: Uint8Array): void {
    const entry: Entry = { term: 0, index: 0, type: 'EntryNormal', data: context };
    step(this.#raft, message({ type: 'MsgReadIndex', entries: [entry] }));
  }

  reportUnreachable(id: number): void {
    step(this.#raft, message({ type: 'MsgUnreachable', from: id }));
  }

  /**
   * The driver must report every snapshot's outcome: replication to the member is paused until
   * then.
   */
  reportSnapshot(id: number, succeeded: boolean): void {
    step(this.#raft, message({ type: 'MsgSnapStatus', from: id, reject: !succeeded }));
  }

  /**
   * For tests: sets the ticks until this node starts an election. Every change of role chooses a
   * new random value.
   */
  setElectionTimeout(ticks: number): void {
    this.#raft.randomizedElectionTimeout = ticks;
  }

  // --- outputs

  hasReady(): boolean {
    const raft = this.#raft;
    const { log } = raft;
    const state = hardState(raft);
    return (
      this.#softStateChanged() ||
      (!isEmptyHardState(state) && !sameHardState(state, this.#lastHardState)) ||
      log.unstable.nextSnapshot() !== undefined ||
      raft.messages.length > 0 ||
      raft.messagesAfterAppend.length > 0 ||
      log.unstable.hasNextEntries() ||
      log.hasNextCommitted(this.#appliesUnstable()) ||
      raft.readStates.length > 0
    );
  }

  /**
   * Returns all work that is to be done now. Without asyncStorageWrites, call advance() before you
   * take the next Ready.
   */
  ready(): Ready {
    assert(this.#stepsOnAdvance.length === 0, 'a Ready was taken before the last one was advanced');
    const ready = this.#collect();
    this.#accept(ready);
    return ready;
  }

  /**
   * Reports that the work of the last Ready is done. With asyncStorageWrites the responses report
   * that instead.
   */
  advance(): void {
    assert(!this.#raft.options.asyncStorageWrites, 'advance() cannot be used with asyncStorageWrites');
    const steps = this.#stepsOnAdvance;
    this.#stepsOnAdvance = [];
    for (const m of steps) step(this.#raft, m);
  }

  status(): Status {
    const raft = this.#raft;
    return {
      id: raft.id,
      hardState: hardState(raft),
      softState: softState(raft),
      leadTransferee: raft.leadTransferee,
      membership: raft.membership,
      progress: raft.role === 'leader' ? raft.progress : NO_PROGRESS,
    };
  }

  #collect(): Ready {
    const raft = this.#raft;
    const { log, options } = raft;
    const entries = log.unstable.nextEntries();
    const state = hardState(raft);
    const last = this.#lastHardState;
    const messages = [...raft.messages];
    const ready = {
      softState: this.#softStateChanged() ? softState(raft) : undefined,
      hardState: sameHardState(state, last) ? undefined : state,
      readStates: raft.readStates,
      entries,
      snapshot: log.unstable.nextSnapshot(),
      committedEntries: log.nextCommitted(this.#appliesUnstable()),
      messages,
      mustSync: entries.length > 0 || state.vote !== last.vote || state.term !== last.term,
    };
    const afterwards = options.asyncStorageWrites
      ? storageMessages(raft, ready)
      : raft.messagesAfterAppend.filter(({ to }) => to !== raft.id);
    messages.push(...afterwards);
    return ready;
  }

  #accept(ready: Ready): void {
    const raft = this.#raft;
    if (ready.softState !== undefined) this.#lastSoftState = ready.softState;
    if (ready.hardState !== undefined) this.#lastHardState = ready.hardState;
    if (!raft.options.asyncStorageWrites) this.#stepsOnAdvance = stepsAfter(raft, ready);
    raft.readStates = [];
    raft.messages = [];
    raft.messagesAfterAppend = [];
    raft.log.unstable.acceptInProgress();
    raft.log.acceptApplying(ready.committedEntries, this.#appliesUnstable());
  }

  #softStateChanged(): boolean {
    const { lead, role } = this.#lastSoftState;
    return this.#raft.lead !== lead || this.#raft.role !== role;
  }

  /**
   * Without asyncStorageWrites, committed entries may be applied although they are not on disk yet,
   * because the driver saves them first, as part of the same Ready.
   */
  #appliesUnstable(): boolean {
    return !this.#raft.options.asyncStorageWrites;
  }
}

function createRaft(given: NodeOptions): Raft {
  const options = checkOptions(given);
  const { id, storage, applied } = options;
  const initial = storage.initialState();
  const log = new RaftLog(storage, options.maxApplyingSize);
  const raft: Raft = {
    options,
    id,
    log,
    emit: options.onEvent,
    role: 'follower',
    term: 0,
    vote: NONE,
    lead: NONE,
    membership: initial.membership,
    membershipIndex: 0,
    progress: new Map(),
    votes: new Map(),
    messages: [],
    messagesAfterAppend: [],
    leadTransferee: NONE,
    pendingConfIndex: 0,
    uncommittedSize: 0,
    reads: new ReadIndex(),
    waitingReads: [],
    readStates: [],
    electionElapsed: 0,
    heartbeatElapsed: 0,
    quorumMisses: 0,
    randomizedElectionTimeout: 0,
  };
  const membership = checkMembership(initial.membership);
  restoreMembership(raft, membership, Math.max(applied, log.applied));
  if (!isEmptyHardState(initial.hardState)) loadHardState(raft, initial.hardState);
  if (applied > 0) log.appliedTo(applied, 0);
  becomeFollower(raft, raft.term, NONE);
  return raft;
}

function loadHardState(raft: Raft, { term, vote, commit }: HardState): void {
  const { log } = raft;
  if (commit < log.committed || commit > log.lastIndex()) {
    throw new QedError(
      'store-corrupt',
      `the saved commit index ${commit} lies outside of the saved log [${log.committed}, ${log.lastIndex()}]`,
      {
        hint: 'The Raft log of this node lost entries. Run qed rebuild to restore it from the cluster.',
      },
    );
  }
  log.committed = commit;
  raft.term = term;
  raft.vote = vote;
}

function checkOptions(given: NodeOptions): RaftOptions {
  const options = { ...defaults, ...given };
  const maxApplyingSize = given.maxApplyingSize ?? options.maxSizePerMessage;
  const { id, heartbeatTicks, electionTicks, maxInflightMessages, maxInflightBytes } = options;
  assert(Number.isSafeInteger(id) && id > 0, `a node id must be a positive integer, not ${id}`);
  assert(heartbeatTicks > 0, 'heartbeatTicks must be greater than 0');
  assert(electionTicks > heartbeatTicks, 'electionTicks must be greater than heartbeatTicks');
  assert(maxInflightMessages > 0, 'maxInflightMessages must be greater than 0');
  assert(
    maxInflightBytes >= options.maxSizePerMessage,
    'maxInflightBytes must be at least maxSizePerMessage',
  );
  assert(
    options.readOnly === 'safe' || (options.checkQuorum && options.quorumTimeouts === 1),
    'lease-based reads need checkQuorum with one timeout: otherwise a deposed leader would keep serving reads',
  );
  return { ...options, maxApplyingSize };
}
