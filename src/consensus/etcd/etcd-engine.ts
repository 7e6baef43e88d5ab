// The etcd engine: an external etcd cluster orders and stores the records. Any node can append; the
// leader is only responsible for publishing.
//
// Each node polls the metadata twice a second (cluster-view.ts) to track etcd's health, the
// membership and the leader. Peers use the same transport as the embedded engine and authenticate
// with the keys registered in etcd.
import { type KeyObject } from 'node:crypto';
import { RECORD_BYTES_MAX } from '../../state/record.ts';
import { nodeClock as clock, timeoutSignal } from '../../base/clock.ts';
import { publicKeyOf } from '../../crypto/ed25519-node.ts';
import { encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { assert, QedError } from '../../base/errors.ts';
import { createCredentials } from '../peers/mutual-tls.ts';
import { checkNode, sameRecord, type MemberRecord } from '../peers/members.ts';
import { openTransport, type Transport } from '../peers/transport.ts';
import {
  type ClusterEngine,
  type ClusterStatus,
  type MemberStatus,
  type EngineOptions,
  logMembers,
} from '../cluster-engine.ts';
import { createRevisionGuard } from './revision-guard.ts';
import { openEtcdClient, type EtcdAccess, rangeResponse } from './client.ts';
import { formatNode, isCreatedAt, LogKeys, one, put, type Epoch, type MacFunction } from './key-layout.ts';
import { createAdminCommands } from './admin-commands.ts';
import { createLeaderLease, leaderName } from './leader-lease.ts';
import { retryReads } from './linearizable-reads.ts';
import { dataLossError, readRecords } from './record-reader.ts';
import { readClusterView, votersOf, type ClusterView } from './cluster-view.ts';
import { quorumDurableRevision, compact } from './compaction.ts';
import { createWriter } from './record-writer.ts';
import { fetchPosition } from './removal.ts';
import { logThrottled } from '../../base/logger.ts';
import { call, createRouter, route } from '../peers/peer-call.ts';
import { ENGINE_API } from '../peers/engine-api.ts';

export interface EtcdConfig extends EtcdAccess {
  /** The prefix of all keys. */
  readonly prefix: string;
}

/** A node's persisted registration in etcd (registration.ts). */
export interface Registration {
  readonly life: Epoch;
  /** The node's numeric id: the revision of its registration. */
  readonly id: number;
}

export interface EtcdEngineOptions extends EngineOptions {
  readonly etcd: EtcdConfig;
  readonly origin: string;
  readonly entered: Registration;
  readonly mac: MacFunction;
  readonly nodeKey: KeyObject;
}

const POLL_MS = 500;
/** Records are not submitted after this long without a response from etcd. */
const CONTACT_TIMEOUT_MS = 3_000;
/** Number of polls without read progress that triggers a failover. */
const STALLED_POLLS = 6;
const PING_TICKS = 2;
const ALARM_TICKS = 4;
const TIMEOUT_MS = 10_000;

export async function openEtcdEngine(options: EtcdEngineOptions): Promise<ClusterEngine> {
  const { etcd, origin, entered, mac, nodeKey, logger } = options;
  const { life: epoch, id: ownId } = entered;
  const self = checkNode({ ...options.self, nodeKey: encodeHex(publicKeyOf(nodeKey)) });
  const client = openEtcdClient(etcd, clock);
  const logKeys = new LogKeys(etcd.prefix, origin);
  const keys = logKeys.of(epoch);
  const listeners = new Set<() => void>();
  /** Applied index of each peer, by numeric id. */
  const positions = new Map<number, number>();
  let view: ClusterView | undefined;
  let failure: QedError | undefined;
  let alarm: QedError | undefined;
  let isProbing = false;
  let isClosed = false;
  let isCompacting = false;
  /** This node has deleted all records up to this revision from etcd. */
  let deletedUpTo = 0;
  /** The highest revision that this node has stored durably. */
  let durable: number | undefined;
  let ticks = 0;
  let polling: Promise<void> | undefined;
  let stopPolling = (): void => undefined;
  let [stalledAt, stalledPolls] = [0, 0];
  let lastNotified: readonly unknown[] = [undefined, false, 0, undefined];

  const reportError = (error: unknown): void => {
    if (!isClosed) logThrottled(logger, 'warn', 'a request to etcd failed; retrying', error);
  };
  const { lastRecord, appliedIndex } = options;
  const session = { client, keys, epoch, mac, clock, onError: reportError };
  const records = readRecords({
    ...session,
    from: appliedIndex,
    last: lastRecord && lastRecord.index > epoch.base ? lastRecord : undefined,
    onLoss: fail,
  });
  const leaderLease = createLeaderLease({
    ...session,
    nodeId: self.nodeId,
    mayLead: () => !failure && (options.canParticipate?.() ?? true) && !options.isCatchingUp?.(),
    hasApplied: (revision) => records.applied >= epoch.base + revision,
  });
  const send = createWriter({
    ...session,
    log: () => ({ key: logKeys.log, revision: view?.lifeRevision ?? 0 }),
    seen: () => view?.last ?? 0,
    onConflict: () => void poll(),
  });

  const peers = () =>
    known()
      .filter(({ id }) => id !== ownId)
      .map((member) => transport.peer(member));
  const voters = () => (view ? votersOf(view) : []);
  const revisionGuard = createRevisionGuard({
    now: clock.now,
    peers,
    voters: () => voters().map(({ nodeId }) => nodeId),
    readRevision: async () => (await readIndex(timeoutSignal(TIMEOUT_MS))) - epoch.base,
  });

  // --- polling

  function poll(): Promise<void> {
    return (polling ??= pollOnce()
      .catch(reportError)
      .finally(() => {
        polling = undefined;
        notify();
      }));
  }

  async function pollOnce(): Promise<void> {
    const next = await readClusterView(client, logKeys.log, epoch, keys, mac);
    if (isClosed) return;
    const reason = validateView(next);
    if (reason) {
      fail(reason);
      return;
    }
    const hasChanged = JSON.stringify(next.members) !== JSON.stringify(view?.members);
    view = next;
    if (hasChanged) {
      transport.setPeers(next.members);
      logMembers(logger, members());
    }
    revisionGuard.observe(next.last);
    // The data may have been replaced by an older copy since the last report.
    durable ??= Math.min(next.durable.get(self.nodeId) ?? 0, Math.max(0, appliedIndex - epoch.base));
    revisionGuard.confirm().then(
      () => {
        notify();
        return reportDurable();
      },
      (error: unknown) => {
        if (error instanceof QedError && error.code === 'etcd-lost') fail(error);
        else reportError(error);
      },
    );
    notify();
    watchProgress(next);
    await announce(next);
    await leaderLease.maintain(next);
    const upTo = Math.max(next.compacted, quorumDurableRevision(next));
    if (leaderLease.leads(next) && !isCompacting && upTo > deletedUpTo) void runCompaction(next, upTo);
  }

  async function runCompaction(next: ClusterView, upTo: number): Promise<void> {
    isCompacting = true;
    const isCancelled = (): boolean => isClosed || failure !== undefined;
    if (await compact(client, keys, next, isCancelled).catch(reportError)) deletedUpTo = upTo;
    isCompacting = false;
  }

  /** Has no effect once this node is removed or has registered again. */
  function putAsMember(key: string, value: string): Promise<unknown> {
    const compare = [isCreatedAt(keys.members + self.nodeId, ownId)];
    return client.txn({ compare, success: [put(key, value)] });
  }

  /** The first report makes this node a voter. Each poll retries a report that has failed. */
  async function reportDurable(): Promise<void> {
    if (failure || isClosed || !revisionGuard.isConfirmed() || view?.durable.get(self.nodeId) === durable)
      return;
    await putAsMember(keys.durable + self.nodeId, String(durable)).catch(reportError);
  }

  /** Returns a fatal error if this node must stop using this etcd. */
  function validateView(next: ClusterView): QedError | undefined {
    if (next.lifeRevision === 0) return dataLossError('the metadata key is missing');
    if (!next.life)
      return new QedError('node-mismatch', `cannot authenticate etcd key ${logKeys.log} with the log key`, {
        hint: 'Check --private-key and --etcd-prefix, and review write access to this prefix.',
      });
    if (next.life.id !== epoch.id)
      return new QedError('engine-mismatch', 'etcd holds another cluster with the same log key', {
        hint: 'Check --etcd-prefix. If etcd lost its data, see docs/guides/recovery.md.',
      });
    const seen = Math.max(view?.last ?? 0, appliedIndex - epoch.base);
    if (next.last < seen)
      return dataLossError(`it ends at revision ${next.last}, and this node has seen ${seen}`);
    if (next.members.some(({ id }) => id === ownId)) return undefined;
    return new QedError('node-removed', 'this node was removed from its cluster', {
      hint: 'Stop the node. To rejoin, run qed rebuild.',
    });
  }

  /** Fails over if the current endpoint has stopped delivering records. */
  function watchProgress({ last }: ClusterView): void {
    const { position, isBlocked } = records;
    stalledPolls = position >= last || position !== stalledAt || isBlocked ? 0 : stalledPolls + 1;
    stalledAt = position;
    if (stalledPolls < STALLED_POLLS) return;
    stalledPolls = 0;
    client.failOver(client.generation);
  }

  /** Registers the addresses of this node if they have changed. */
  async function announce(next: ClusterView): Promise<void> {
    const known = next.members.find(({ id }) => id === ownId);
    if (!known || sameRecord(known, self)) return;
    await putAsMember(keys.members + self.nodeId, formatNode(epoch, self, mac));
  }

  function tick(): void {
    if (isClosed || failure) return;
    stopPolling = clock.after(POLL_MS, tick);
    if (ticks % ALARM_TICKS === 0 && status().routeId !== undefined) void probeWrites();
    ticks += 1;
    if (ticks % PING_TICKS === 0) transport.ping();
    if (ticks % PING_TICKS === 0 && status().isLeader) fetchPositions();
    void poll();
    notify();
  }

  /**
   * Detects an exceeded quota or a missing write permission. etcd checks a put even in the branch
   * that is not taken, which creates no revision and, unlike the maintenance API, needs no root.
   */
  async function probeWrites(): Promise<void> {
    if (isProbing) return;
    isProbing = true;
    try {
      await client.txn({ failure: [put(keys.heir, '')] });
      alarm = undefined;
    } catch (error) {
      if (error instanceof QedError && ['store-full', 'etcd-refused'].includes(error.code)) alarm = error;
    }
    isProbing = false;
  }

  /** Fetches each peer's applied index for status output. Runs only on the leader. */
  function fetchPositions(): void {
    for (const member of known()) {
      if (member.id === ownId || !transport.isConnected(member.id)) continue;
      call(transport.peer(member), ENGINE_API.position, {}).then(
        (position) => void positions.set(member.id, position ?? 0),
        () => positions.delete(member.id),
      );
    }
  }

  /** Returns the applied index once it is durable: there is no WAL to apply it again. */
  async function flush(): Promise<number> {
    const { applied } = records;
    await options.flush?.();
    return applied;
  }

  // --- status

  function status(): ClusterStatus {
    const isLeader = view !== undefined && !failure && leaderLease.leads(view);
    const isReachable =
      view !== undefined && !failure && !isClosed && clock.now() - client.lastContactAt < CONTACT_TIMEOUT_MS;
    return {
      routeId: revisionGuard.isConfirmed() && isReachable ? `${epoch.id}/${client.generation}` : undefined,
      isLeader,
      role: isLeader ? 'leader' : 'follower',
      term: view?.term ?? 0,
      committed: Math.max(appliedIndex, epoch.base + (view?.last ?? 0)),
      behind: records.behind,
      alarm,
      failure,
    };
  }

  function notify(): void {
    const { routeId, isLeader, term } = status();
    const current = [routeId, isLeader, term, view?.leader];
    const isSame = current.every((value, i) => value === lastNotified[i]);
    lastNotified = current;
    if (!isSame) for (const listener of listeners) listener();
  }

  function fail(reason: QedError): void {
    if (failure || isClosed) return;
    failure = reason;
    stopPolling();
    records.close(reason);
    void leaderLease.release().catch(() => undefined);
    if (reason.code === 'node-removed') void transport.disconnect();
    for (const listener of listeners) listener();
  }

  // --- members

  const known = (): readonly MemberRecord[] => view?.members ?? [];

  function members(): readonly MemberStatus[] {
    const leader = leaderName(view?.leader);
    return known().map((member) => ({
      ...member,
      isVoter: true,
      isLeader: member.nodeId === leader,
      roundTripMs: member.id === ownId ? undefined : transport.roundTripMs(member.id),
      isIncompatible: transport.isIncompatible(member.id),
      matchIndex: member.id === ownId ? records.applied : positions.get(member.id),
    }));
  }

  const commands = createAdminCommands({
    ...session,
    leaderLease,
    ownId,
    members: known,
    isConnected: (id) => transport.isConnected(id),
    positionOf: (member) => (member.id === ownId ? flush() : fetchPosition(transport.peer(member))),
    confirmedView: () => (!failure && revisionGuard.isConfirmed() ? view : undefined),
    leader: () => leaderName(view?.leader),
    failure: () => failure,
    poll,
  });

  const readIndex = retryReads(clock, async () => {
    if (failure) throw failure;
    if (isClosed) throw new QedError('store-closed', 'the log is closed');
    const { kvs } = await client.call('kv/range', { ...one(keys.last), keys_only: true }, rangeResponse);
    return epoch.base + (kvs[0]?.mod_revision ?? 0);
  });

  async function disconnect(): Promise<void> {
    stopPolling();
    await leaderLease.release().catch(() => undefined);
    isClosed = true;
    records.close(new QedError('store-closed', 'the log is closed'));
    await client.close();
  }

  const close = (): Promise<void> => disconnect().finally(transport.close);

  let closing: Promise<void> | undefined;
  const transport: Transport = await openTransport({
    credentials: createCredentials(nodeKey),
    ownId,
    address: options.listen,
    beforeListening: options.beforeListening,
    now: clock.now,
    tickMs: POLL_MS / 5,
    callersOf: (key) =>
      known()
        .filter(({ nodeKey: other }) => equalBytes(other, key))
        .map(({ id }) => ({ id, isRemoved: false })),
    onMessage: () => false,
    onCommand: () =>
      Promise.reject(new QedError('not-found', 'the etcd engine does not accept forwarded commands')),
    onFetch: createRouter(
      [
        route(ENGINE_API.revision, revisionGuard.observed),
        route(ENGINE_API.durable, () => flush()),
        route(ENGINE_API.position, () => records.applied),
      ],
      options.serve,
    ),
    logger,
  }).catch(async (error: unknown) => {
    await disconnect();
    throw error;
  });
  try {
    // If etcd is unreachable, the node still starts and serves its local data.
    for (let tries = 0; !view && !failure && tries < etcd.endpoints.length; tries++) await poll();
    if (failure) {
      // The reader also reports lost records when a recovery has replaced them. Report the cause.
      const cause = await readClusterView(client, logKeys.log, epoch, keys, mac).then(
        validateView,
        () => undefined,
      );
      throw cause ?? failure;
    }
    tick();
  } catch (error) {
    await close();
    throw error;
  }

  return {
    ownId,
    status,
    onChange(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    submit(record) {
      assert(record.length > 0 && record.length <= RECORD_BYTES_MAX, `a record of ${record.length} bytes`);
      return status().routeId !== undefined && send(record);
    },
    async committed(from) {
      const next = await records.committed(from);
      if ('records' in next) revisionGuard.observe((next.records.at(-1)?.index ?? 0) - epoch.base);
      return next;
    },
    readIndex,
    async compact(upTo) {
      durable = Math.max(0, upTo - epoch.base);
      await reportDurable();
    },
    async resign(signal) {
      if (status().isLeader) await commands.transferLeadership(undefined, signal);
    },
    peers,
    leader: () => known().find(({ nodeId }) => nodeId === leaderName(view?.leader)),
    members,
    voters,
    quorumPeers: () =>
      Math.min(known().length >> 1, known().filter(({ id }) => transport.isConnected(id)).length),
    isStandalone: () => false,
    join: () =>
      Promise.reject(
        new QedError('bad-request', 'cannot join through a peer: this log uses the etcd engine', {
          hint: 'Start the node with --engine etcd and the --etcd-endpoints of this one.',
        }),
      ),
    // There is no local WAL. Physical erasure of records is up to etcd.
    rollSegment: () => readIndex(timeoutSignal(TIMEOUT_MS)),
    ...commands,
    checkEtcd: client.checkEndpoints,
    setFault: transport.setFault,
    close: () => (closing ??= close()),
  };
}
