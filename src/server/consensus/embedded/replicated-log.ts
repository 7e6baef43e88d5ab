// The replicated log of a node: the Raft core, its log on disk, and the committed records for the
// node to apply. Disk, network, clock and random bytes are arguments, so that the simulator can run
// the same code.
import { RECORD_BYTES_MAX } from '../../state/record.ts';
import type { Clock } from '../../../core/base/clock.ts';
import { assert, QedError } from '../../../core/base/errors.ts';
import { type NodeRecord, type MembershipSnapshot } from '../peers/members.ts';
import { NONE, type Message } from '../raft/message.ts';
import { type Status } from '../raft/node.ts';
import { type RaftListener } from '../raft/events.ts';
import type { WriteAheadLog } from '../wal/wal.ts';
import { type ClusterStatus } from '../cluster-engine.ts';
import { type Engine } from '../engine.ts';
import { CommitNotices } from './commit-notices.ts';
import { RaftDriver } from './raft-driver.ts';
import { RaftStorage, type Retention } from './raft-storage.ts';
import { ReadRequests } from './linearizable-reads.ts';
import { loadMemberState, type BootstrapOptions } from './bootstrap.ts';
import { CommittedRecords } from './committed-records.ts';

export interface Network {
  /** Sends a message. False if it was dropped. */
  readonly send: (m: Message) => boolean;
  readonly isConnected: (id: number) => boolean;
}

/** Optional settings of a cluster. */
export interface LogSettings {
  readonly tickMs?: number | undefined;
  /** Election timeout in ticks. Randomized between this value and twice this value. */
  readonly electionTicks?: number | undefined;
  /** How much of the applied log is retained for lagging members. */
  readonly tail?: Retention | undefined;
  /** Validates a record forwarded to this leader. Must not throw. */
  readonly accepts?: ((record: Uint8Array) => boolean) | undefined;
}

/** Observes messages and state changes for tracing. */
export interface LogWatcher {
  /** `lost` means that the message could not be sent. */
  readonly message: (kind: 'sent' | 'received' | 'lost', m: Message) => void;
  /** Called after every step, even if nothing has changed. */
  readonly state: (status: Status, log: { readonly last: number; readonly applied: number }) => void;
}

export interface LogOptions extends BootstrapOptions, LogSettings {
  readonly self: NodeRecord;
  /** Opens the WAL, which is closed with the log. */
  readonly openWal: () => Promise<WriteAheadLog>;
  readonly network: Network;
  readonly clock: Clock;
  readonly random: (length: number) => Uint8Array;
  readonly onTick: () => void;
  readonly onMembers: (memberState: MembershipSnapshot) => void;
  /** Receives log lines from the Raft core. */
  readonly onRaftEvent: RaftListener;
  readonly watcher?: LogWatcher | undefined;
}

export interface ReplicatedLog extends Omit<Engine, 'peers' | 'resign'> {
  readonly status: () => ClusterStatus;
  /** Describes the WAL repair performed on open, if any. */
  readonly repair: string | undefined;
  /** Runs the Raft core. Exposed for membership and leadership operations. */
  readonly driver: RaftDriver;
  readonly memberState: () => MembershipSnapshot;
  /** Starts Raft. On a sole voter, resolves once the node is leader. */
  readonly start: () => Promise<void>;
  /** Handles a peer message. Returns false on a protocol violation. */
  readonly receive: (m: Message) => boolean;
  /** Recomputes `status`. Call this when a connection has opened. */
  readonly refreshStatus: () => void;
  /** Tells the followers the commit index now, instead of with the next append. */
  readonly announceCommit: () => void;
}

/** Also the heartbeat interval, which determines the CPU usage of an idle cluster. */
export const TICK_MS = 150;
/**
 * An election timeout of 1.05 to 1.95 s. With less, the pause in which a busy leader plans the
 * largest legal record can cause an election.
 */
export const ELECTION_TICKS = 7;
const DEFAULT_RETENTION: Retention = { records: 100_000, bytes: 64 * 1024 * 1024 };
/** Number of election timeouts after which an unacknowledged Raft snapshot is resent. */
const SNAPSHOT_TIMEOUT_ELECTIONS = 10;
/** A WAL write that takes longer raises an alarm. It is half the timeout of an append. */
const STALL_MS = 5_000;

export async function openLog(options: LogOptions): Promise<ReplicatedLog> {
  const wal = await options.openWal();
  try {
    return createLog(wal, await loadMemberState(wal, options.self, options), options);
  } catch (error) {
    await wal.close();
    throw error;
  }
}

function walStalled(): QedError {
  return new QedError(
    'store-stalled',
    `cannot write the WAL: no write has completed for ${STALL_MS / 1000} s`,
    {
      hint: 'Check the disk of this node.',
    },
  );
}

function createLog(wal: WriteAheadLog, memberState: MembershipSnapshot, options: LogOptions): ReplicatedLog {
  const { clock, random } = options;
  const { tickMs = TICK_MS, electionTicks = ELECTION_TICKS, tail = DEFAULT_RETENTION } = options;
  const storage = new RaftStorage(wal, memberState, options.appliedIndex);
  let stopTicking = (): void => undefined;

  const driver: RaftDriver = new RaftDriver({
    storage,
    electionTicks,
    random: (limit) => random(4).reduce((sum, byte) => 256 * sum + byte, 0) % limit,
    onRaftEvent: options.onRaftEvent,
    send: (m) => messages.notices.send(m),
    onReads: (reads) => readRequests.complete(reads),
    onStep: () => status.refresh(),
    onMembers(members) {
      // The change may close connections, or remove this leader.
      messages.notices.flush();
      options.onMembers(members);
    },
    onEnd(error) {
      messages.notices.flush();
      stopTicking();
      readRequests.end(error);
      status.refresh();
    },
  });
  const readRequests = new ReadRequests({
    request: (context) => driver.withNode((node) => node.readIndex(context)),
    random,
    ticks: () => driver.ticks,
    retryTicks: Math.ceil(electionTicks / 2),
    hasLeader: () => driver.leader !== NONE,
  });
  const records = new CommittedRecords(driver, storage);
  const parts = { ...options, tickMs, electionTicks, driver, storage, records };
  const messages = new Messages(parts);
  const status = trackStatus(parts, memberState.id);

  function tick(): void {
    stopTicking = clock.after(tickMs, tick);
    driver.tick();
    readRequests.tick();
    messages.expireSnapshots();
    options.onTick();
  }

  /** A write failure is fatal, because the disk state is then unknown. */
  function fail(error: unknown): never {
    throw driver.fail(error);
  }

  return {
    driver,
    memberState: () => storage.memberState,
    repair:
      wal.cut &&
      `truncated ${wal.cut.bytes} bytes of a torn write from ${wal.cut.path} at byte ${wal.cut.offset}`,
    receive: (m) => messages.receive(m),
    refreshStatus: status.refresh,
    announceCommit: () => messages.notices.flush(),
    async start() {
      if (driver.end) return;
      stopTicking = clock.after(tickMs, tick);
      // Apply the entries already committed, including the bootstrap membership change.
      driver.withNode(() => undefined);
      await driver.until(() => campaignIfSoleVoter(parts, memberState.id), Infinity);
    },
    status: status.current,
    onChange: status.onChange,
    submit(record) {
      assert(record.length > 0 && record.length <= RECORD_BYTES_MAX, `a record of ${record.length} bytes`);
      return status.current().routeId !== undefined && driver.propose(record);
    },
    committed: (from) => records.next(from),
    async readIndex(signal) {
      if (driver.end) throw driver.end;
      return readRequests.read(signal);
    },
    compact: (upTo, isErased = false) => storage.compact(upTo, isErased ? undefined : tail).catch(fail),
    rollSegment: () => storage.rollSegment().catch(fail),
    async close() {
      driver.stop();
      await storage.close();
    },
  };
}

/** The options with their defaults, and the components of one log. */
interface LogParts extends LogOptions {
  readonly tickMs: number;
  readonly electionTicks: number;
  readonly driver: RaftDriver;
  readonly storage: RaftStorage;
  readonly records: CommittedRecords;
}

/** Returns true once the whole log is committed, or immediately if there are other voters. */
function campaignIfSoleVoter({ driver, storage }: LogParts, ownId: number): true | undefined {
  const { voters, votersOutgoing } = storage.memberState.membership;
  if (voters.length !== 1 || voters[0] !== ownId || votersOutgoing.length > 0) return true;
  const { term, commit } = driver.status.hardState;
  if (driver.role === 'follower') driver.withNode((node) => node.campaign());
  const isConfirmed = driver.isLeader && storage.term(commit) === term;
  return isConfirmed && driver.applied === commit ? true : undefined;
}

/** Derives the engine's status from the Raft core, and tells listeners when it changes. */
function trackStatus({ driver, storage, records, network, watcher, tickMs }: LogParts, ownId: number) {
  const listeners = new Set<() => void>();
  let status = currentStatus();

  function currentRoute(): string | undefined {
    const { leader, isTransferring } = driver;
    const isOpen = leader === ownId ? !isTransferring : leader !== NONE && network.isConnected(leader);
    return isOpen ? `${driver.status.hardState.term}/${leader}` : undefined;
  }

  function currentRole(): ClusterStatus['role'] {
    return driver.role === 'pre-candidate' ? 'candidate' : driver.role;
  }

  /** What changes with every record is read on demand. */
  function currentStatus(): ClusterStatus {
    return {
      routeId: currentRoute(),
      isLeader: driver.isLeader,
      role: currentRole(),
      term: driver.status.hardState.term,
      get committed() {
        return driver.status.hardState.commit;
      },
      get behind() {
        return Math.max(0, driver.status.hardState.commit - records.applied);
      },
      get alarm() {
        return driver.stalledTicks * tickMs >= STALL_MS ? walStalled() : undefined;
      },
      failure: driver.failure,
    };
  }

  /** Called after every step. */
  function refresh(): void {
    watcher?.state(driver.status, { last: storage.lastIndex(), applied: records.applied });
    const { routeId, role, term, failure } = status;
    const isSameTerm = driver.status.hardState.term === term && currentRole() === role;
    if (isSameTerm && currentRoute() === routeId && driver.failure === failure) return;
    status = currentStatus();
    for (const listener of listeners) listener();
  }

  function onChange(listener: () => void): () => void {
    listeners.add(listener);
    return () => listeners.delete(listener);
  }

  return { current: () => status, refresh, onChange };
}

/** Passes messages between the network and the Raft core, and reports to the core what is lost. */
class Messages {
  /** Outgoing messages pass through here. */
  readonly notices: CommitNotices;
  readonly #options: LogParts;
  /** Deadline tick of each in-flight Raft snapshot, by member id. */
  readonly #snapshotsDue = new Map<number, number>();
  /** The tick at which each member last forwarded a record. */
  readonly #forwardedAt = new Map<number, number>();

  constructor(options: LogParts) {
    const { clock, driver, electionTicks } = options;
    this.#options = options;
    this.notices = new CommitNotices({
      clock,
      send: (m) => this.#send(m),
      // Probes need their response, and a member that forwards records waits for their commit.
      mayHold: (member) =>
        driver.status.progress.get(member)?.state === 'replicate' &&
        driver.ticks - (this.#forwardedAt.get(member) ?? -Infinity) > electionTicks,
    });
  }

  /** Call after every tick. */
  expireSnapshots(): void {
    const { driver } = this.#options;
    for (const [member, due] of this.#snapshotsDue) {
      if (driver.ticks < due) continue;
      this.#snapshotsDue.delete(member);
      driver.withNode((node) => node.reportSnapshot(member, false));
    }
  }

  #send(m: Message): void {
    const { driver, network, watcher, electionTicks } = this.#options;
    const isSent = network.send(m);
    watcher?.message(isSent ? 'sent' : 'lost', m);
    if (m.type === 'MsgSnap')
      this.#snapshotsDue.set(m.to, isSent ? driver.ticks + SNAPSHOT_TIMEOUT_ELECTIONS * electionTicks : 0);
    else if (!isSent) queueMicrotask(() => driver.withNode((node) => node.reportUnreachable(m.to)));
  }

  receive(m: Message): boolean {
    const { driver, records, watcher } = this.#options;
    watcher?.message('received', m);
    if (m.type === 'MsgSnap') return records.receiveSnapshot(m);
    if (m.type === 'MsgProp') {
      if (!this.#isAcceptable(m)) return true;
      this.#forwardedAt.set(m.from, driver.ticks);
    }
    driver.step(m);
    return true;
  }

  /** Records are forwarded at most one hop. A former leader drops them, and the sender retries. */
  #isAcceptable({ entries }: Message): boolean {
    const { driver, accepts } = this.#options;
    const [entry] = entries;
    if (!driver.isLeader || !entry || entries.length > 1 || entry.type !== 'EntryNormal') return false;
    return entry.data.length > 0 && entry.data.length <= RECORD_BYTES_MAX && (accepts?.(entry.data) ?? true);
  }
}
