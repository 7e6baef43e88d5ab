// The publisher delivers every published snapshot to all sinks, at least once and in order. Sinks
// do not wait for each other. If a snapshot contradicts another one, even one in a sink, that is an
// alert with both as evidence.
import { repeat } from '../../src/base/sleep.ts';
import { type SignedSnapshot } from '../../src/protocol/proofs/proof.ts';
import { startFailure } from '../runtime/alerts/alerts.ts';
import { BACKLOG_MS } from '../runtime/alerts/conditions.ts';
import { type Agent } from '../runtime/agent.ts';
import { counter, gauge, gauges } from '../../src/base/metrics.ts';
import { startDeliveryWorker, type DeliveryWorker } from '../runtime/delivery/delivery-worker.ts';
import { conflictAlert } from '../runtime/snapshots/fork-alert.ts';
import { createLogClient } from '../runtime/log/log-client.ts';
import { type Contradiction } from '../runtime/snapshots/snapshot-index.ts';
import { subscribeToLog, registerSubscriptionMetrics } from '../runtime/snapshots/subscription.ts';
import { type Ingester } from '../runtime/snapshots/ordered-ingest.ts';
import { openJournal, type Journal } from '../runtime/snapshots/journal.ts';
import { type TrustedLog } from '../runtime/log/resolve-trust.ts';
import { openFileSink } from './file-sink.ts';
import { createLatestCheck } from './latest-check.ts';
import { type Sink, type SinkName } from './sink.ts';
import { openSqliteSink } from './sqlite-sink.ts';
import { openStoreSink } from './store-sink.ts';
import { createWatchdog } from './watchdog.ts';
import { openWsServer, type WsServer } from './ws-sink.ts';

export interface PublisherOptions {
  /** Snapshot stores. */
  readonly endpoints: readonly string[];
  readonly sinks: readonly SinkName[];
  readonly storeKey?: string | undefined;
  /** How many snapshots are kept for slow sinks and for replays. */
  readonly keep: number;
}

export interface Publisher {
  readonly head: () => SignedSnapshot | undefined;
  readonly close: () => Promise<void>;
}

const BATCH = 256;
const WATCH_MS = 1_000;
const LATEST_MS = 2_000;

/**
 * Resolves when the journal and the WebSocket sinks are open. Delivery starts when the log is
 * known.
 */
export async function startPublisher(agent: Agent, options: PublisherOptions): Promise<Publisher> {
  const { logger, trustResolver } = agent;
  const journal = await openJournal(agent.state, options.keep);
  const servers: WsServer[] = [];
  for (const sink of options.sinks) {
    if (sink.kind === 'ws') servers.push(await openWsServer({ ...sink, journal }));
  }
  const sinks: Sink[] = [];
  const workers: DeliveryWorker[] = [];
  let ingester: Ingester | undefined;
  const metrics = registerMetrics(agent, journal, workers);
  let stopLatestCheck: (() => Promise<void>) | undefined;
  let isClosed = false;
  const watchdog = createWatchdog({
    conditions: agent.conditions,
    workers,
    waitedMs: () => ingester?.waitedMs() ?? 0,
    now: () => performance.now(),
  });
  const stopWatchdog = repeat(WATCH_MS, () => Promise.resolve().then(watchdog.watch));

  function start(log: TrustedLog): void {
    if (isClosed) return;
    ingester = subscribeToLog({ agent, journal, log, metrics: metrics.follow, onDropped: watchdog.drop });
    const { latest, failover } = createLogClient(agent.source, Date.now);
    const onContradiction = (found: Contradiction): void => agent.alert(conflictAlert(log.verifier, found));
    sinks.push(...openSinks(agent, options, log, onContradiction));
    for (const sink of sinks) workers.push(deliver(agent, journal, sink, metrics));
    const check = createLatestCheck({
      ...agent,
      log: log.verifier,
      journal,
      latest,
      failover,
      // Until then, even an unreachable sink has nothing waiting.
      onCurrent: declareSinkChecks(agent, workers),
      onContradiction,
    });
    stopLatestCheck = repeat(LATEST_MS, check);
    logger.info(
      `publishing the snapshots of ${log.verifier.name} to ${[...sinks, ...servers].map(({ name }) => name).join(', ')}`,
    );
  }

  trustResolver.known.then(start).catch((error: unknown) => agent.alert(startFailure('publisher', error)));
  agent.setStatus(() => statusOf(journal, workers, servers, ingester));
  return {
    head: () => journal.head,
    async close() {
      isClosed = true;
      await Promise.all([stopWatchdog(), stopLatestCheck?.()]);
      await ingester?.close();
      await Promise.all(workers.map((one) => one.close()));
      await Promise.all([...sinks, ...servers].map((one) => one.close()));
    },
  };
}

/** Returns a function that reports the progress of every sink. */
function declareSinkChecks({ readiness }: Agent, workers: readonly DeliveryWorker[]): () => void {
  const sinks = workers.map(({ name, stats }) => ({ stats, check: readiness.declare(name, BACKLOG_MS) }));
  return () => {
    for (const { stats, check } of sinks) {
      const { delivered, lost, waiting } = stats();
      check.progress(delivered + lost, delivered + lost + waiting);
    }
  };
}

type Metrics = ReturnType<typeof registerMetrics>;

function registerMetrics({ registry }: Agent, journal: Journal, workers: readonly DeliveryWorker[]) {
  gauge(
    registry,
    'qed_agent_verified_events',
    'Log size in the latest verified snapshot.',
    () => journal.versionLast + 1,
  );
  gauges(registry, 'qed_sink_waiting', 'Snapshots awaiting delivery to a sink.', 'sink', () =>
    workers.map((one) => [sinkOf(one), one.stats().waiting]),
  );
  return {
    follow: registerSubscriptionMetrics(registry),
    delivered: counter(
      registry,
      'qed_sink_delivered_total',
      'Snapshots durably delivered to a sink.',
      'sink',
    ),
    failures: counter(registry, 'qed_sink_failures_total', 'Failed delivery attempts.', 'sink'),
  };
}

function openSinks(
  agent: Agent,
  { endpoints, sinks, storeKey }: PublisherOptions,
  log: TrustedLog,
  onContradiction: (found: Contradiction) => void,
): readonly Sink[] {
  const { transport, primitives } = agent;
  const trust = { log: log.verifier };
  const stores = endpoints.map((url) =>
    openStoreSink({ url, apiKey: storeKey, transport, trust, primitives, onContradiction }),
  );
  const others = sinks.flatMap((sink): readonly Sink[] => {
    if (sink.kind === 'file') return [openFileSink(sink.path)];
    return sink.kind === 'sqlite'
      ? [openSqliteSink({ path: sink.path, trust, onContradiction, now: Date.now })]
      : [];
  });
  return [...stores, ...others];
}

function deliver(agent: Agent, journal: Journal, sink: Sink, metrics: Metrics): DeliveryWorker {
  const { name } = sink;
  let hasWarned = false;
  const worker = startDeliveryWorker({
    name: `sink ${name}`,
    queue: journal.queue,
    store: agent.state,
    batchMax: BATCH,
    async send(items, signal) {
      const entries = items.map(journal.lineOf);
      await sink.send(entries, await journal.versionBefore(entries[0]!.version), signal);
      metrics.delivered.inc({ sink: name }, entries.length);
      agent.logger.debug(
        `${name}: delivered ${entries.length} snapshots, up to version ${entries.at(-1)!.version}`,
      );
    },
    onFailure(error) {
      metrics.failures.inc({ sink: name });
      if (!hasWarned) agent.logger.warn({ err: error }, `${name}: delivery failed; retrying`);
      hasWarned = true;
    },
    onRecovery() {
      hasWarned = false;
      agent.logger.info(`${name}: delivery resumed`);
    },
    onGap(count) {
      const message = `${name} has lost ${count} snapshots: it lagged beyond the publisher's retention (--keep)`;
      agent.alert({ kind: 'lag', subject: `sink ${name}`, message });
    },
    jitter: Math.random,
  });
  metrics.delivered.inc({ sink: name }, 0);
  return worker;
}

function sinkOf({ name }: DeliveryWorker): string {
  return name.replace(/^sink /, '');
}

function statusOf(
  journal: Journal,
  workers: readonly DeliveryWorker[],
  servers: readonly WsServer[],
  ingester: Ingester | undefined,
): Readonly<Record<string, unknown>> {
  return {
    verified: {
      version: journal.versionLast < 0 ? null : journal.versionLast,
      complete: journal.complete < 0 ? null : journal.complete,
    },
    intake: ingester?.stats() ?? null,
    sinks: [
      ...workers.map((one) => ({ name: sinkOf(one), ...one.stats() })),
      ...servers.map((one) => ({ name: one.name, ...one.stats() })),
    ],
  };
}
