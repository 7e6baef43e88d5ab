// The monitor verifies that all snapshots from gossip, nodes and stores are consistent with its
// latest verified one. It also checks that the log responds, makes progress and publishes to
// gossip.
//
// Tampering alerts carry evidence that is verifiable with the vkey alone.
import { repeat } from '../../src/base/sleep.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { type Policy } from '../../src/crypto/policy.ts';
import { equalBytes } from '../../src/crypto/encoding.ts';
import { QedError } from '../../src/base/errors.ts';
import { parseLine } from '../../src/gossip/snapshots.ts';
import { type Agent } from '../runtime/agent.ts';
import { startFailure } from '../runtime/alerts/alerts.ts';
import { BACKLOG_MS, type Conditions } from '../runtime/alerts/conditions.ts';
import { startDeliveryWorker, type DeliveryWorker } from '../runtime/delivery/delivery-worker.ts';
import { splitViewAlert } from '../runtime/snapshots/fork-alert.ts';
import {
  subscribeToLog,
  registerSubscriptionMetrics,
  type SubscriptionMetrics,
} from '../runtime/snapshots/subscription.ts';
import { openJournal, type Journal } from '../runtime/snapshots/journal.ts';
import { POLL_OVERDUE_MS } from '../runtime/readiness.ts';
import { type TrustedLog } from '../runtime/log/resolve-trust.ts';
import { type SignedCheckpoint } from '../witness/witness.ts';
import { createSizeWatermarks } from './size-watermarks.ts';
import { watchNodes } from './node-checks.ts';
import { trackHeartbeat } from './heartbeat.ts';
import { HeadTracker } from '../runtime/snapshots/head-tracker.ts';
import { registerMetrics, statusOf, type MonitorComponents } from './status.ts';
import { watchStores } from './store-checks.ts';

export interface MonitorOptions {
  /** Configured nodes of the log. */
  readonly endpoints: readonly string[];
  /** Snapshot stores. */
  readonly stores: readonly string[];
  /** API key of the stores. */
  readonly storeKey?: string | undefined;
  /** The witnesses whose cosignatures establish a head's age. */
  readonly policy?: Policy | undefined;
  /** Number of snapshots to retain. */
  readonly keep: number;
  readonly timing?: Partial<MonitorTiming>;
  readonly now: () => number;
  readonly jitter: () => number;
}

export interface MonitorTiming {
  /** Polling interval. */
  readonly everyMs: number;
  /** Time without a heartbeat (normally every 10 s) after which the log is considered stalled. */
  readonly maxAgeMs: number;
  /** Time allowed for a snapshot to reach every node, every store and gossip. */
  readonly maxLagMs: number;
  /** Time without a usable response before an outage is reported. */
  readonly maxOutageMs: number;
}

const monitorTiming: MonitorTiming = {
  everyMs: 2_000,
  maxAgeMs: 60_000,
  maxLagMs: 10_000,
  maxOutageMs: 15_000,
};

export interface Monitor {
  readonly head: () => SignedSnapshot | undefined;
  /** The largest signed size, even if it is not proven yet. */
  readonly knownSize: () => number;
  /** Submits a checkpoint that the log has signed. */
  readonly observe: (checkpoint: SignedCheckpoint) => void;
  readonly status: () => Readonly<Record<string, unknown>>;
  readonly close: () => Promise<void>;
}

/** The nodes are one source, because node-checks.ts reports each one that is down or behind. */
const ANY_NODE = 'log';
const BATCH = 64;

function pollMaxAgeMs({ everyMs, maxOutageMs }: MonitorTiming): number {
  // On a busy log, one poll confirms the size that the previous one has seen.
  return 2 * everyMs + Math.max(maxOutageMs, POLL_OVERDUE_MS);
}

/** Resolves when the journal is open. Watching starts when the log is known. */
export async function startMonitor(agent: Agent, options: MonitorOptions): Promise<Monitor> {
  const { logger, trustResolver, registry, conditions } = agent;
  const journal = await openJournal(agent.state, options.keep);
  const follow = registerSubscriptionMetrics(registry);
  const timing = { ...monitorTiming, ...options.timing };
  let hasEnded = false;
  let parts: MonitorComponents | undefined;
  let stopPolling: (() => Promise<void>) | undefined;
  registerMetrics(registry, () => parts);

  function start(log: TrustedLog): void {
    if (hasEnded) return;
    void endWait();
    parts = openParts(agent, { ...options, timing }, log, { journal, metrics: follow });
    const { head } = parts.tracker;
    const from = head ? `version ${head.snapshot.version}` : 'its first snapshot';
    logger.info(`watching ${log.verifier.name} from ${from} on`);
    stopPolling = startPolling(parts, agent, timing, options.now);
  }

  /** Reports an outage if the log's vkey cannot be resolved. */
  const endWait = repeat(timing.everyMs, async () => {
    await Promise.resolve();
    if (trustResolver.log !== undefined) return;
    const nodes = options.endpoints.join(', ') || 'no endpoints configured';
    const message = `cannot identify the log to monitor: ${nodes}`;
    conditions.set('outage', 'log', { message, code: 'vkey-unknown' }, timing.maxOutageMs);
  });

  trustResolver.known.then(start).catch((error: unknown) => agent.alert(startFailure('monitor', error)));

  return {
    head: () => parts?.tracker.head,
    knownSize: () => parts?.tracker.knownSize() ?? 0,
    observe({ size, root, note }) {
      const { log } = trustResolver;
      if (!log || size === 0) return;
      // The tracker's cache is empty after a restart.
      const line = journal.line(size - 1);
      const known = parts?.tracker.known(size - 1) ?? (line === undefined ? undefined : parseLine(line));
      if (known === undefined || equalBytes(known.snapshot.historyDigest, root)) return;
      agent.alert(splitViewAlert(log.verifier, size - 1, known.checkpoint, note));
    },
    status: () => (parts ? statusOf(parts) : {}),
    async close() {
      hasEnded = true;
      await endWait();
      if (parts === undefined) return;
      const { intake: ingester, worker, stores } = parts;
      await Promise.all([ingester.close(), worker.close(), stores.close(), stopPolling?.()]);
    },
  };
}

function openParts(
  agent: Agent,
  options: MonitorOptions & { readonly timing: MonitorTiming },
  known: TrustedLog,
  { journal, metrics }: { readonly journal: Journal; readonly metrics: SubscriptionMetrics },
): MonitorComponents {
  const { now, jitter, timing, policy } = options;
  const { primitives, transport, logger, state, source, conditions, alert: raise } = agent;
  const log = known.verifier;
  const watermarks = createSizeWatermarks(now, Math.max(timing.maxAgeMs, timing.maxLagMs));
  const shared = {
    ...timing,
    log,
    primitives,
    transport,
    conditions,
    readiness: agent.readiness,
    watermarks,
    journal,
    raise,
    now,
    jitter,
  };
  const nodes = watchNodes({
    ...shared,
    source,
    named: options.endpoints,
    pollMaxAgeMs: pollMaxAgeMs(timing),
    async onSigned(signed) {
      await tracker.tryVerify(signed, ANY_NODE);
      heartbeat.onPolled(signed);
    },
  });
  const tracker = new HeadTracker({
    ...shared,
    state,
    sources: [ANY_NODE],
    onSize: watermarks.record,
    provers: nodes.list,
    before: (version) => journaledBefore(journal, version),
  });
  if (tracker.head) watermarks.record(tracker.head.snapshot.version + 1);
  const onFailure = (error: unknown): void => logger.error({ err: error }, 'cannot save a snapshot');
  const stores = watchStores({
    ...shared,
    urls: options.stores,
    apiKey: options.storeKey,
    onOlder: (signed) => tracker.tryVerify(signed),
    onDropped: () => tracker.drops.add(1),
    onFailure,
  });
  const heartbeat = trackHeartbeat({ ...shared, policy });
  const ingester = subscribeToLog({
    agent,
    journal,
    log: known,
    metrics,
    head: () => tracker.head,
    onAdded: (added) => added.forEach(stores.expect),
    onDropped: () => tracker.drops.add(1),
    onPeerHead: (head) => void tracker.expect(head).catch(onFailure),
    onGossip(received) {
      const { kind, signedSnapshot } = received;
      heartbeat.onGossip(received);
      if (kind !== 'new') return;
      tracker.expect(signedSnapshot).catch(onFailure);
      if (signedSnapshot.snapshot.version < journal.versionLast) stores.offerOlder(signedSnapshot);
    },
  });
  const worker = verifyJournal(agent, options, journal, tracker);
  return { ...shared, tracker, nodes, stores, heartbeat, intake: ingester, worker };
}

/** The newest snapshot of the journal up to a version. */
async function journaledBefore(journal: Journal, version: number): Promise<SignedSnapshot | undefined> {
  const found = await journal.versionBefore(version + 1);
  if (found === null) return undefined;
  for await (const { line } of journal.from(found)) return parseLine(line);
  return undefined;
}

/** Verifies every state in the journal at least once. */
function verifyJournal(
  agent: Agent,
  { jitter }: MonitorOptions,
  journal: Journal,
  tracker: HeadTracker,
): DeliveryWorker {
  return startDeliveryWorker({
    name: 'verification',
    queue: journal.queue,
    store: agent.state,
    batchMax: BATCH,
    async send(items, signal) {
      for (const item of items) {
        // Throwing keeps the cursor, so the batch is verified after a restart.
        signal.throwIfAborted();
        await tracker.verify(parseLine(journal.lineOf(item).line));
      }
    },
    onFailure(error) {
      // Log outages are reported elsewhere; local disk failures are not.
      const isLocal = error instanceof QedError && error.code.startsWith('store-');
      agent.logger[isLocal ? 'error' : 'debug']({ err: error }, 'verification incomplete; retrying');
    },
    onGap: tracker.drops.add,
    jitter,
  });
}

/** Times how long the worker takes for the snapshots that were waiting when it last caught up. */
function trackBacklog(worker: DeliveryWorker, conditions: Conditions, now: () => number): () => void {
  let goal = { count: 0, since: now() };
  return () => {
    const { delivered, lost, waiting } = worker.stats();
    const isLate = waiting > 0 && now() - goal.since >= BACKLOG_MS;
    if (isLate) conditions.set('outage', 'backlog', { message: `${waiting} snapshots still await a proof` });
    if (delivered + lost < goal.count) return;
    if (!isLate) conditions.set('outage', 'backlog');
    goal = { count: delivered + lost + waiting, since: now() };
  };
}

/** Runs all periodic checks until the returned function is called. */
function startPolling(
  { tracker, nodes, heartbeat, worker }: MonitorComponents,
  { logger, conditions, readiness }: Agent,
  timing: MonitorTiming,
  now: () => number,
) {
  const { everyMs } = timing;
  const check = readiness.declare('log', pollMaxAgeMs(timing));
  let isResumed = false;
  let polledAt = now();
  const stopPolls = repeat(everyMs, async () => {
    try {
      if (!isResumed) await tracker.resume();
      isResumed = true;
      await nodes.poll();
      await tracker.retry();
      heartbeat.watch(nodes.list().some((node) => node.gossips));
      polledAt = now();
      // A saved head counts only as far as a node still serves it.
      const size = Math.min(nodes.list()[0]?.size ?? 0, (tracker.head?.snapshot.version ?? -1) + 1);
      if (size > 0 && tracker.unproven() === 0) check.progress(size, tracker.knownSize());
    } catch (error) {
      logger.error({ err: error }, 'cannot poll the log');
    }
  });
  const watchBacklog = trackBacklog(worker, conditions, now);
  // A separate timer, because a poll that is blocked or throws updates no condition.
  const stopWatchdog = repeat(Math.min(everyMs, monitorTiming.everyMs), async () => {
    await Promise.resolve();
    watchBacklog();
    const ageMs = now() - polledAt;
    const message = `no poll of the log has completed for ${Math.round(ageMs / 1000)} s`;
    conditions.set('outage', 'monitor', ageMs > everyMs + POLL_OVERDUE_MS ? { message } : undefined);
  });
  return async () => {
    await Promise.all([stopPolls(), stopWatchdog()]);
  };
}
