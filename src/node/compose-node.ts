// Assembles a node from its keys, state machine, consensus engine and features.
import { randomBytes } from 'node:crypto';
import { nodeClock } from '../base/clock.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { QedError } from '../base/errors.ts';
import { type ClusterEngine, type NodeHooks } from '../consensus/cluster-engine.ts';
import { type StateMachine } from '../state/state-machine.ts';
import { createArchiveFloor } from './archive/archive-floor.ts';
import { catchUpRoutes } from './catch-up/catch-up-server.ts';
import { catchUp } from './catch-up/catch-up.ts';
import { AHEAD_MS_MAX, createClockSkewGuard, type ClockSkewGuard, formatTime } from './safety/clock-skew.ts';
import { createDiskGuard, checkWritableAfter, type DiskGuard } from './safety/disk-guard.ts';
import { createExpiryCutoff } from './safety/expiry-cutoff.ts';
import { openGuardedClock } from './safety/guarded-clock.ts';
import { type DiskReserve } from '../storage/disk-reserve.ts';
import { createCosigning } from './publish/cosigning.ts';
import { type Reader, createReader } from './read/reader.ts';
import { startLeaderTasks, type LeaderTasks } from './leader-tasks.ts';
import { createForkGuard, type ForkGuard } from './safety/fork-guard.ts';
import { createNotifier } from '../base/notifier.ts';
import { watchHealth, type HealthWatch } from './health.ts';
import { type Identity } from './startup/identity.ts';
import { readOnlyError } from './startup/directory-state.ts';
import {
  createRollbackDetector,
  type RollbackDetectorOptions,
  type RollbackDetector,
} from './safety/disk-rollback-detector.ts';
import { startReadiness, type Readiness, logStall } from './readiness.ts';
import { openPipeline, type Pipeline } from './write/pipeline.ts';
import { createSnapshotSigner } from './read/snapshot-signer.ts';
import { snapshotService } from './snapshot/transfer.ts';
import { type Tracing } from './tracing.ts';
import {
  type Node,
  type NodeOptions,
  type BackgroundTask,
  type Checkpoints,
  type NodeContext,
  type Service,
} from './node.ts';
import { clusterVersionService } from './cluster-version.ts';
import { createCluster, watchLeader } from './cluster.ts';
import { acceptsForwarded, createWriter } from './write/writer.ts';
import { missingPayloadService } from './maintenance/missing-payloads.ts';
import { holdPurgeLease } from './catch-up/purge-lease.ts';
import { sealingService } from './maintenance/sealing.ts';
import { registerNodeMetrics, type StorageBytes } from './metrics.ts';
import { logThrottled, withHint } from '../base/logger.ts';
import { nativeHash } from '../crypto/hash-node.ts';
import { createRouter, reportingErrors, type PeerRouter } from '../consensus/peers/peer-call.ts';

export interface NodeParts {
  readonly identity: Identity;
  readonly state: StateMachine;
  readonly openLog: (hooks: NodeHooks) => Promise<ClusterEngine>;
  readonly storageBytes: StorageBytes;
  readonly handshakes?: Pick<RollbackDetectorOptions, 'book' | 'isNew' | 'everyMs' | 'timeoutMs'>;
  /** Rejects appends and new members (directory-state.ts). */
  readonly isReadOnly?: boolean | undefined;
  readonly tracing?: Tracing | undefined;
  /** The file in which the clock guard saves its state. */
  readonly clockPath?: string;
  readonly reserve?: DiskReserve | undefined;
}

/**
 * A node that lacks signed entries stops participating, so as not to make the loss permanent. It
 * waits first, because its peers can detect the same problem only while there is a leader.
 */
const LEAVE_MS = 5_000;
/** How long a peer that catches up may wait for this node to reach the state it needs. */
const CATCH_UP_WAIT_MS = 20_000;

/** Builds a node and takes ownership of its parts. Resolves once the log is fully applied. */
export async function composeNode(parts: NodeParts, options: NodeOptions): Promise<Node> {
  const { identity, state, tracing } = parts;
  const runtime: Runtime = { services: [], tasks: [], leavesAt: Infinity };
  const { services } = runtime;
  const health = createHealth(parts, options, runtime);
  const clock = await openGuardedClock({
    ...options,
    path: parts.clockPath,
    state,
    peers: () => engine.peers(),
    isCaughtUp: () => !!runtime.pipeline && !runtime.pipeline.applier.lagError(),
  });
  const engine = await parts.openLog({
    appliedIndex: state.position,
    isImporting: state.isImporting,
    flush: () => state.flush({ durable: true }),
    serve: async (path) => runtime.router?.(path) ?? throwStarting(),
    accepts: (record) => !!runtime.clocks && acceptsForwarded(runtime.clocks, record),
    canParticipate: () =>
      !!runtime.rollbackDetector?.mayParticipate() && performance.now() < runtime.leavesAt,
    isCatchingUp() {
      const applier = runtime.pipeline?.applier;
      return !applier || (applier.lagError() ?? applier.proposalError()) !== undefined;
    },
    logger: options.logger,
    recorder: tracing?.recorder,
  });
  const signed = createSnapshotSigner(state.balloon, identity, health.checkSigning);
  const pipeline = (): Pipeline => runtime.pipeline ?? throwStarting();
  const context = {
    ...options,
    identity,
    state,
    hash: nativeHash,
    tracing,
    engine,
    health,
    signed,
    services,
    pipeline,
    clock,
    now: clock.now,
    checkClock: async (time = clock.now()): Promise<void> => clocks.check(time),
  };

  // All services register in this turn of the event loop, so peers never see only some of them.
  const appends = createNotifier();
  const reader = createReader(context, appends.next);
  const cutoff = createExpiryCutoff(context);
  runtime.disk = parts.reserve && createDiskGuard(parts.reserve, context);
  services.push(clock, cutoff, runtime.disk ?? {});
  const node: Node = {
    identity,
    reader,
    isReadOnly: parts.isReadOnly,
    isCatchingUp: () => pipeline().applier.lagError() !== undefined,
    clock,
    expiryCutoff: cutoff.request,
    archiveFloor: createArchiveFloor(context, reader),
    firstMissing: async () => (await context.state.payloads.missing(0, 1))[0],
    diskSpace: parts.reserve?.space,
    writer: createWriter(context),
    cluster: createCluster(context, parts.isReadOnly),
    checkpoints: createCheckpoints(context, reader, parts, runtime),
    health,
    close: () => closeNode(context, runtime),
  };
  for (const feature of options.features) services.push(feature(node, context));
  const clocks = registerSkewGuard(context);
  runtime.clocks = clocks;
  services.push(
    missingPayloadService(node, context),
    clusterVersionService(context),
    sealingService(context),
    snapshotService(context),
  );
  services.push(catchUpService(context));
  runtime.router = createRouter(services.flatMap(({ routes = [] }) => routes));

  runtime.pipeline = await openNodePipeline(context, runtime, () => {
    appends.notify();
    for (const task of runtime.tasks) task.notify?.();
    options.onApplied?.();
  });
  startTasks(context, runtime, node);
  registerNodeMetrics(context, parts.storageBytes);
  return node;
}

/** Components that start late, and are referenced by callbacks of earlier ones. */
interface Runtime {
  readonly services: Service[];
  readonly tasks: BackgroundTask[];
  leavesAt: number;
  router?: PeerRouter;
  clocks?: ClockSkewGuard;
  disk?: DiskGuard | undefined;
  forkGuard?: ForkGuard;
  rollbackDetector?: RollbackDetector;
  pipeline?: Pipeline;
  readiness?: Readiness;
  leaderTasks?: LeaderTasks;
}

function createHealth(parts: NodeParts, { metrics, logger }: NodeOptions, runtime: Runtime): HealthWatch {
  const health = watchHealth(
    (error) => {
      if (error.code === 'read-only') logger.warn(withHint(error));
      else if (error.kind !== 'verification') logger.error({ err: error }, 'the node rejects appends');
      else logger.error({ err: error }, 'THIS NODE HAS STOPPED SERVING: its data cannot be trusted');
      if (error.code === 'head-rollback') runtime.leavesAt = performance.now() + LEAVE_MS;
    },
    () => runtime.pipeline?.applier.lagError(),
    // Everything that makes this node reject appends, other than load.
    () =>
      runtime.disk?.error() ??
      runtime.readiness?.error() ??
      runtime.pipeline?.applier.proposalError() ??
      runtime.clocks?.error(),
  );
  if (parts.isReadOnly) health.reportWriteFailure(readOnlyError('append'));
  parts.state.onMalformed((error) => {
    metrics.malformed.inc();
    health.warn(error.message);
    logger.error(`${error.message}; all nodes ignore the record, but investigate its source`);
  });
  return health;
}

function createCheckpoints(
  context: NodeContext,
  reader: Reader,
  parts: NodeParts,
  runtime: Runtime,
): Checkpoints {
  const { identity, state, engine, health, logger } = context;
  const { balloon } = state;
  const rootAt = (size: number): Promise<Uint8Array> =>
    reader.load([size - 1], () => balloon.snapshotAt(size - 1).snapshot.historyDigest);
  const cosigning = createCosigning({
    origin: identity.origin,
    cosigner: identity.cosigner,
    async rootAt(size) {
      health.checkSigning();
      // Only the end of a batch was ever a state of the log.
      return size <= balloon.size && (await state.batchEnd(size - 1)) === size - 1 ? rootAt(size) : undefined;
    },
    peers: engine.peers,
    members: engine.members,
    onDisagreement(nodeId, size) {
      logger.error(`history digest mismatch at size ${size} between this node and ${nodeId ?? 'the leader'}`);
      runtime.leaderTasks?.requestComparison();
    },
    published: async (from) => (await context.published?.(from)) ?? [],
    grown: reader.nextAppend,
    now: context.now,
  });
  const forkGuard = createForkGuard({
    log: identity.signer.verifier,
    held: () => ({ size: balloon.size, rootAt }),
    linearize: reader.linearize,
    watch: health,
    logger,
  });
  const rollbackDetector = createRollbackDetector({
    ...parts.handshakes,
    engine,
    onCheckpoint: forkGuard.checkCheckpoint,
    onLacking: (nodeId) =>
      logThrottled(logger, 'error', `${nodeId} lacks signed events: its data was rolled back or is corrupt`),
    onRollback: health.reportCorruption,
  });
  runtime.forkGuard = forkGuard;
  runtime.rollbackDetector = rollbackDetector;
  context.services.push({ routes: [...rollbackDetector.routes, ...cosigning.routes] });
  return {
    cosigning,
    forkGuard,
    attachCosignatures: context.signed.cosigned,
    startHandshakes: rollbackDetector.start,
  };
}

function registerSkewGuard(context: NodeContext): ClockSkewGuard {
  const { state, engine, now, logger } = context;
  const lastTime = (): number | undefined => state.balloon.snapshot?.time;
  const clocks = createClockSkewGuard({
    now,
    peers: engine.peers,
    peersRequired: engine.quorumPeers,
    lastTime,
    onWrong: (error) => logThrottled(logger, 'error', 'rejected an event because of clock skew', error),
  });
  context.services.push({
    routes: clocks.routes,
    start() {
      const time = lastTime() ?? 0;
      if (time > now() + AHEAD_MS_MAX)
        logger.warn(`the last entry is dated ${formatTime(time)}, in the future; new entries will be too`);
      return watchLeader(context, () => void clocks.sample());
    },
  });
  return clocks;
}

function catchUpService({ state, signed, health, pipeline }: NodeContext): Service {
  const routes = catchUpRoutes({
    state,
    sign: (version) => signed.at(version).signedSnapshot,
    reach: async (index) => pipeline().applier.reach(index, AbortSignal.timeout(CATCH_UP_WAIT_MS)),
  });
  return { routes: reportingErrors(routes, health.reportReadError) };
}

function openNodePipeline(context: NodeContext, { disk }: Runtime, onApplied: () => void): Promise<Pipeline> {
  const { identity, state, engine, hash, health, signed, metrics, logger } = context;

  async function fetchUpTo(index: number, signal: AbortSignal): Promise<number> {
    logThrottled(logger, 'info', 'too far behind for WAL replication: fetching entries from peers');
    const releaseLease = holdPurgeLease(engine.peers());
    const reached = await catchUp({
      state,
      peers: engine.peers(),
      index,
      log: identity.signer.verifier,
      hash,
      verify: nativeVerify,
      signal,
      onProgress: ({ versions, of }) => logger.debug(`fetched ${versions} of ${of} events`),
    }).finally(releaseLease);
    logger.info('caught up with the others');
    return reached;
  }

  return openPipeline({
    engine,
    state,
    hash,
    clock: nodeClock,
    random: randomBytes,
    now: context.now,
    onPrepared: signed.prepare,
    async admit(requests) {
      health.checkWritable();
      await disk?.refresh();
      const full = disk?.error();
      // System events may use the reserve. Each is alone in its record.
      if (full && requests[0]?.kind === undefined) throw full;
      await context.checkClock();
    },
    onRecord({ events, seconds }) {
      metrics.batchEvents.observe(events);
      metrics.commitSeconds.observe(seconds);
    },
    fetchUpTo,
    onApplied,
    onFailure: health.reportWriteFailure,
    onFetchFailed(error) {
      logThrottled(logger, 'warn', 'could not catch up; retrying', error);
      void checkWritableAfter(error, context);
    },
  });
}

function startTasks(context: NodeContext, runtime: Runtime, { reader }: Node): void {
  const { state, engine, health, logger } = context;
  const { applier } = context.pipeline();
  const readiness = startReadiness({
    status: engine.status,
    linearize: reader.linearize,
    isCatchingUp: () => applier.lagError() !== undefined,
    clock: nodeClock,
    onChange: (error) => logStall(logger, error),
  });
  runtime.readiness = readiness;
  runtime.leaderTasks = startLeaderTasks({
    engine,
    state,
    isStuck: () => readiness.isStalled() || applier.failure !== undefined || state.divergence !== undefined,
    compareMs: context.compareMs,
    onDivergence: health.reportWriteFailure,
    onFailure: (error) => logThrottled(logger, 'warn', 'periodic leader task failed; retrying', error),
  });
  for (const { start } of context.services) if (start) runtime.tasks.push(start());
}

async function closeNode({ pipeline, state, tracing }: NodeContext, runtime: Runtime): Promise<void> {
  const { proposer, applier } = pipeline();
  runtime.readiness?.close();
  await proposer.close();
  await runtime.leaderTasks?.close();
  runtime.forkGuard?.close();
  await runtime.rollbackDetector?.close();
  // A task may be waiting for the applier, so they close together.
  await Promise.all([...runtime.tasks, applier].map(async (task) => task.close()));
  await state.close();
  await tracing?.close();
}

function throwStarting(): never {
  throw new QedError('busy', 'this node is starting');
}
