// The publisher delivers every published snapshot to all sinks, at least once and in order. Only a
// snapshot that is found late, for example by the sweep (sweep.ts), follows newer ones. Sinks do
// not wait for each other. If a snapshot contradicts another one, even one in a sink, that is an
// alert with both as evidence.
import { reasonOf } from '../../src/core/base/errors.ts';
import { Mutex } from '../../src/core/base/mutex.ts';
import { repeat } from '../../src/core/base/sleep.ts';
import { type Agent } from '../runtime/agent.ts';
import { counter, gauges } from '../../src/core/base/metrics.ts';
import { startDeliveryWorker, type DeliveryWorker } from '../runtime/delivery/delivery-worker.ts';
import { conflictAlert } from '../runtime/snapshots/fork-alert.ts';
import { type Contradiction } from '../runtime/snapshots/snapshot-index.ts';
import { subscribeToLog, registerSubscriptionMetrics } from '../runtime/snapshots/subscription.ts';
import { type Ingester } from '../runtime/snapshots/ordered-ingest.ts';
import { openJournal, type Journal } from '../runtime/snapshots/journal.ts';
import { discoverNodeLists } from '../runtime/log/node-lists.ts';
import { type TrustedLog } from '../runtime/log/resolve-trust.ts';
import { startRole } from '../runtime/role.ts';
import { openFileSink } from './file-sink.ts';
import { type Sink, type SinkName } from './sink.ts';
import { openSqliteSink } from './sqlite-sink.ts';
import { openStoreSink } from './store-sink.ts';
import { createSweep } from './sweep.ts';
import { openWsServer, type WsServer } from './ws-sink.ts';
import { verifiedEventsGauge } from '../runtime/metrics-server.ts';

export interface PublisherOptions {
  /** Snapshot stores. */
  readonly endpoints: readonly string[];
  readonly sinks: readonly SinkName[];
  readonly storeKey?: string | undefined;
  /** How many snapshots are kept for slow sinks and for replays. */
  readonly keep: number;
  /** Interval of polls and probes. */
  readonly everyMs?: number;
}

const BATCH = 256;
const EVERY_MS = 2_000;
/** The number of polls from one sweep to the next. */
const SWEEP_POLLS = 5;
const SINK_OUTAGE_MS = 30_000;
/** Several polls of the list, and time for witnesses to cosign. */
const UNLISTED_MS = 120_000;

/**
 * Resolves when the journal and the WebSocket sinks are open. Delivery starts when the log is
 * known.
 */
export async function startPublisher(agent: Agent, options: PublisherOptions) {
  const { everyMs = EVERY_MS } = options;
  const journal = await openJournal(agent.state, options.keep);
  const servers: WsServer[] = [];
  for (const sink of options.sinks) {
    if (sink.kind === 'ws') servers.push(await openWsServer({ ...sink, journal }));
  }
  const workers: DeliveryWorker[] = [];
  let ingester: Ingester | undefined;
  const metrics = registerMetrics(agent, journal, workers);

  const stop = await startRole(agent, 'publisher', async (log) => {
    // The list of snapshots is unsigned, so the journal must reach every signed head. An omission
    // before that head cannot be detected, because a log does not publish every batch.
    const published = agent.readiness.declare('published', UNLISTED_MS);
    const subscription = await subscribeToLog({
      agent,
      journal,
      log,
      metrics: metrics.follow,
      now: () => performance.now(),
      timing: { everyMs },
      onPolled({ isEmpty }, tracker) {
        if (tracker.head || isEmpty) published.progress(journal.versionLast + 1, tracker.knownSize());
      },
    });
    ingester = subscription.intake;
    const onContradiction = (found: Contradiction): void => agent.alert(conflictAlert(log.verifier, found));
    const sweep = createSweep({
      ...agent,
      journal,
      log: log.verifier,
      nodeLists: discoverNodeLists({ ...agent, now: Date.now }),
      onAdded: (count) => metrics.follow.snapshots.inc({ from: 'log' }, count),
      onContradiction,
      onFailure: (error) => agent.logger.debug({ err: error }, 'cannot sweep the list of a node; retrying'),
    });
    const stopSweeps = repeat(SWEEP_POLLS * everyMs, sweep);
    const sinks = openSinks(agent, options, log, onContradiction).map(serialised);
    workers.push(...sinks.map((sink) => deliver(agent, journal, sink, metrics)));
    const all = [...sinks, ...servers];
    const stopChecks = all.map((sink, at) => repeat(everyMs, sinkCheck(agent, journal, sink, workers[at])));
    agent.logger.info(
      `publishing the snapshots of ${log.verifier.name} to ${all.map(({ name }) => name).join(', ')}`,
    );
    return async () => {
      await Promise.all([
        subscription.close(),
        stopSweeps(),
        ...workers.map((one) => one.close()),
        ...stopChecks.map((one) => one()),
      ]);
      await Promise.all(sinks.map((one) => one.close()));
    };
  });

  agent.addStatus(() => ({
    verified: {
      version: journal.versionLast < 0 ? null : journal.versionLast,
      complete: journal.complete < 0 ? null : journal.complete,
    },
    intake: ingester?.stats() ?? null,
    sinks: [
      ...workers.map((one) => ({ name: sinkOf(one), ...one.stats() })),
      ...servers.map((one) => ({ name: one.name, ...one.stats() })),
    ],
  }));
  return {
    close: async () => {
      await stop();
      await Promise.all(servers.map((one) => one.close()));
    },
  };
}

/** Keeps probes and deliveries from overlapping. */
function serialised(sink: Sink): Sink {
  const mutex = new Mutex();
  return {
    ...sink,
    send: (...args) => mutex.run(() => sink.send(...args)),
    probe: (...args) => mutex.run(() => sink.probe(...args)),
  };
}

/** A sink must keep up with the journal, and pass a probe while it has nothing to receive. */
function sinkCheck(
  { readiness, conditions }: Agent,
  journal: Journal,
  sink: Pick<Sink, 'name' | 'probe'>,
  worker: DeliveryWorker | undefined,
): (signal: AbortSignal) => Promise<void> {
  const subject = `sink ${sink.name}`;
  const check = readiness.declare(subject, 2 * SINK_OUTAGE_MS);
  return async (signal) => {
    try {
      const [last] = await journal.queue.read(journal.queue.next - 2, 1);
      const { waiting = 0, failure } = worker?.stats() ?? {};
      if (failure !== undefined) throw new Error(failure);
      if (worker && waiting > 0) check.progress(...worker.position());
      else
        await sink.probe(last === undefined ? [] : [journal.lineOf(last)], signal).then(() => check.pass());
      conditions.set('outage', subject);
    } catch (error) {
      const message = `cannot deliver snapshots to ${sink.name}: ${reasonOf(error)}`;
      if (!signal.aborted) conditions.set('outage', subject, { message }, SINK_OUTAGE_MS);
    }
  };
}

type Metrics = ReturnType<typeof registerMetrics>;

function registerMetrics({ registry }: Agent, journal: Journal, workers: readonly DeliveryWorker[]) {
  verifiedEventsGauge(registry, () => journal.versionLast + 1);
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
    if (sink.kind === 'file') return [openFileSink(sink.path, trust.log.name)];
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
  // Prometheus does not see the first increase of a series that starts above zero.
  metrics.delivered.inc({ sink: name }, 0);
  metrics.failures.inc({ sink: name }, 0);
  return worker;
}

function sinkOf({ name }: DeliveryWorker): string {
  return name.replace(/^sink /, '');
}
