// Feeds messages and ticks to the Raft core and processes each Ready. Writes are pipelined:
// replication continues during an fsync, and queued writes are batched. Applying is synchronous,
// because it only updates the membership and the index that replicated-log.ts may read up to.
import { assert, QedError } from '../../../core/base/errors.ts';
import { memoryBudget } from '../../../core/base/memory/budget.ts';
import { decodeChange } from '../raft/conf-change-codec.ts';
import { type ConfChange } from '../raft/membership.ts';
import { NONE, type Message } from '../raft/message.ts';
import { RaftNode, type NodeOptions, type Status } from '../raft/node.ts';
import { type ReadState } from '../raft/read-index.ts';
import { hardStateToSave, type Ready } from '../raft/ready.ts';
import { type RaftListener, type Role } from '../raft/events.ts';
import { changeTable, type MembershipSnapshot } from '../peers/members.ts';
import { type RaftStorage } from './raft-storage.ts';

export interface DriverOptions {
  readonly storage: RaftStorage;
  readonly random: (limit: number) => number;
  readonly electionTicks: number;
  readonly onRaftEvent: RaftListener;
  /** Sends a message to a peer. */
  readonly send: (m: Message) => void;
  readonly onReads: (reads: readonly ReadState[]) => void;
  /** Called after every step that may have changed something, when all its effects are visible. */
  readonly onStep: () => void;
  readonly onMembers: (memberState: MembershipSnapshot) => void;
  /** Called when the driver was stopped or has failed. */
  readonly onEnd: (reason: QedError) => void;
}

const RAFT: Partial<NodeOptions> = {
  heartbeatTicks: 1,
  asyncStorageWrites: true,
  checkQuorum: true,
  // All followers pause together to apply a large record, and an election would not help them.
  // Waiting is safe, because a quorum confirms every append and read.
  quorumTimeouts: 3,
  preVote: true,
  readOnly: 'safe',
  stepDownOnRemoval: true,
  maxSizePerMessage: 1024 * 1024,
  maxApplyingSize: 16 * 1024 * 1024,
  maxUncommittedSize: 64 * 1024 * 1024,
  maxInflightMessages: 256,
};

export class RaftDriver {
  readonly #options: DriverOptions;
  readonly #storage: RaftStorage;
  readonly #node: RaftNode;
  #status: Status;
  #isPumping = false;
  #end: QedError | undefined;
  #failure: QedError | undefined;
  #ticks = 0;
  #pendingSaves = 0;
  #stalledTicks = 0;
  readonly #waiters = new Set<() => void>();

  constructor(options: DriverOptions) {
    const { storage, random, electionTicks, onRaftEvent: onEvent } = options;
    const { id, index } = storage.memberState;
    this.#options = options;
    this.#storage = storage;
    const limits = { ...RAFT, maxInflightBytes: memoryBudget().replication };
    this.#node = new RaftNode({ ...limits, id, storage, random, electionTicks, onEvent, applied: index });
    this.#status = this.#node.status();
  }

  get status(): Status {
    return this.#status;
  }

  get role(): Role {
    return this.#end ? 'follower' : this.#status.softState.role;
  }

  get isLeader(): boolean {
    return this.role === 'leader';
  }

  /** True during a leadership transfer, when proposals are dropped. */
  get isTransferring(): boolean {
    return this.#status.leadTransferee !== NONE;
  }

  get leader(): number {
    return this.#end ? NONE : this.#status.softState.lead;
  }

  get ticks(): number {
    return this.#ticks;
  }

  /** For how many ticks WAL writes have been pending without any of them completing. */
  get stalledTicks(): number {
    return this.#stalledTicks;
  }

  /** Everything up to this index is committed and can be read. */
  get applied(): number {
    return this.#storage.memberState.index;
  }

  /** The reason the driver stopped. Undefined while running. */
  get end(): QedError | undefined {
    return this.#end;
  }

  /** The fatal error, if any. Undefined after a normal close. */
  get failure(): QedError | undefined {
    return this.#failure;
  }

  // --- inputs

  tick(): void {
    this.#ticks += 1;
    if (this.#pendingSaves > 0) this.#stalledTicks += 1;
    this.withNode((node) => node.tick());
  }

  step(m: Message): void {
    this.withNode((node) => node.step(m));
  }

  /** Proposes a record, or passes it to the leader. False if the record will not be in the log. */
  propose(record: Uint8Array): boolean {
    return this.withNode((node) => node.propose(record) === undefined) ?? false;
  }

  proposeChange(change: ConfChange): void {
    this.withNode((node) => node.proposeConfChange(change));
  }

  /** Stops the driver. In-flight writes still complete. */
  stop(failure?: QedError): void {
    if (this.#end) return;
    this.#failure = failure;
    this.#end = failure ?? new QedError('store-closed', 'the log is closed');
    for (const check of [...this.#waiters]) check();
    this.#options.onEnd(this.#end);
  }

  /** Stops the driver with an error. Returns the earliest stop reason. */
  fail(error: unknown): QedError {
    // A failed write only reports an unknown outcome. Prefer the WAL's root cause.
    const known = this.#storage.failure ?? error;
    this.stop(
      known instanceof QedError ? known : new QedError('bug', 'the Raft core failed', { cause: error }),
    );
    return this.#end!;
  }

  /**
   * Calls `check` now and after every step until it returns a value or throws. Rejects with `busy`
   * after `ticks`, or with `end` if the driver stops.
   */
  until<Found>(check: () => Found | undefined, ticks: number, signal?: AbortSignal): Promise<Found> {
    return new Promise((resolve, reject) => {
      const lastTick = this.#ticks + ticks;
      const finish = (): void => {
        this.#waiters.delete(attempt);
        signal?.removeEventListener('abort', attempt);
      };
      const attempt = (): void => {
        try {
          const { end } = this;
          if (end) throw end;
          const found = check();
          if (found === undefined && (this.#ticks >= lastTick || signal?.aborted))
            throw new QedError('busy', 'the cluster operation timed out', { hint: 'Try again.' });
          if (found === undefined) return;
          finish();
          resolve(found);
        } catch (error) {
          finish();
          reject(error instanceof QedError ? error : new QedError('bug', String(error), { cause: error }));
        }
      };
      this.#waiters.add(attempt);
      signal?.addEventListener('abort', attempt);
      attempt();
    });
  }

  // --- the loop

  /** Gives the core any input, and processes its effects. */
  withNode<Result>(input: (node: RaftNode) => Result): Result | undefined {
    if (this.#end) return undefined;
    let result: Result | undefined;
    try {
      result = input(this.#node);
      this.#pump();
    } catch (error) {
      this.fail(error);
    }
    return result;
  }

  #pump(): void {
    if (this.#isPumping) return;
    this.#isPumping = true;
    try {
      while (!this.#end && this.#node.hasReady()) this.#handle(this.#node.ready());
    } finally {
      this.#isPumping = false;
    }
    this.#status = this.#node.status();
    this.#options.onStep();
    for (const check of [...this.#waiters]) check();
  }

  #handle({ readStates, messages }: Ready): void {
    if (readStates.length > 0) this.#options.onReads(readStates);
    // Send vote requests only once the candidate's own vote is durable. Otherwise it could be
    // elected by its peers, lose the term in a crash, and become leader twice in one term.
    const requests = messages.filter(({ type }) => type === 'MsgVote');
    for (const m of messages) {
      if (m.type === 'MsgStorageAppend') this.#save(m, m.responses.concat(requests));
      else if (m.type !== 'MsgVote') this.#route(m);
    }
  }

  #route(m: Message): void {
    if (m.type === 'MsgStorageApply') this.#apply(m);
    else if (m.to === this.#storage.memberState.id) this.#node.step(m);
    else this.#options.send(m);
  }

  #save(m: Message, responses: readonly Message[]): void {
    const { entries, snapshot } = m;
    const saved = this.#storage.save({ hardState: hardStateToSave(m), entries, snapshot });
    this.#pendingSaves += 1;
    saved.then(
      () => {
        this.#pendingSaves -= 1;
        this.#stalledTicks = 0;
        if (snapshot && !this.#end) this.#options.onMembers(this.#storage.memberState);
        // A write that has only a new commit index has no responses.
        if (responses.length > 0) this.withNode(() => responses.forEach((response) => this.#route(response)));
      },
      (error: unknown) => this.fail(error),
    );
  }

  #apply({ entries, responses }: Message): void {
    let { membership, table } = this.#storage.memberState;
    for (const entry of entries) {
      if (entry.type === 'EntryNormal') continue;
      const change = decodeChange(entry.data);
      assert(change !== undefined, `entry ${entry.index} is not a membership change`);
      membership = this.#node.applyConfChange(change, entry.index);
      table = changeTable(table, change);
    }
    const { memberState } = this.#storage;
    const { index, term } = entries.at(-1) ?? memberState;
    this.#storage.advance({ ...memberState, index, term, membership, table });
    if (membership !== memberState.membership || table !== memberState.table)
      this.#options.onMembers(this.#storage.memberState);
    for (const response of responses) this.#node.step(response);
  }
}
