// Subscribes a journal to published snapshots, using gossip with backfill from the log, and passes
// every one of them to the head tracker.
import { Histogram, type Registry } from 'prom-client';
import { type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { verifiedAt } from '../../../src/core/verify/tracker.ts';
import { parseLine, type Received } from '../../../src/server/gossip/snapshots.ts';
import { type Agent } from '../agent.ts';
import { counter } from '../../../src/core/base/metrics.ts';
import { forkAlert, conflictAlert } from './fork-alert.ts';
import { type Contradiction } from './snapshot-index.ts';
import { startIngester, type Ingester } from './ordered-ingest.ts';
import { type Journal } from './journal.ts';
import { type TrustedLog } from '../log/resolve-trust.ts';
import { followLog, type FollowOptions } from '../log/follower.ts';
import { BACKLOG_MS } from '../alerts/conditions.ts';
import { startDeliveryWorker, type DeliveryWorker } from '../delivery/delivery-worker.ts';
import { headOf, type SignedHead } from '../../../src/server/replay/log-source.ts';
import { type HeadTracker } from './head-tracker.ts';
import { ONE_KEY, relate } from '../../../src/core/verify/relate.ts';

export interface SubscriptionOptions extends FollowOptions {
  readonly agent: Agent;
  readonly journal: Journal;
  readonly log: TrustedLog;
  readonly metrics: SubscriptionMetrics;
  /** Called with the snapshots that are new in the journal. */
  readonly onAdded?: (added: readonly SignedSnapshot[]) => void;
  /** Called for every snapshot from gossip, including known ones. */
  readonly onGossip?: (received: Received) => void;
}

export interface Subscription {
  readonly tracker: HeadTracker;
  readonly intake: Ingester;
  /** Passes the journal to the tracker. */
  readonly worker: DeliveryWorker;
  /** Compares a signed checkpoint with the known snapshot of its size, which needs no node. */
  readonly observe: (head: SignedHead) => void;
  readonly close: () => Promise<void>;
}

const BATCH = 64;

type SubscriptionMetrics = ReturnType<typeof registerSubscriptionMetrics>;

export function registerSubscriptionMetrics(registry: Registry) {
  return {
    snapshots: counter(
      registry,
      'qed_agent_snapshots_total',
      'Snapshots verified and stored, by first source: gossip or log.',
      'from',
    ),
    lag: new Histogram({
      name: 'qed_agent_gossip_lag_seconds',
      help: "Latency from a snapshot's timestamp (log clock) to its arrival over gossip.",
      buckets: [0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 60],
      registers: [registry],
    }),
  };
}

export async function subscribeToLog({
  agent,
  journal,
  log,
  metrics,
  ...options
}: SubscriptionOptions): Promise<Subscription> {
  const { source, primitives, logger } = agent;
  const { onAdded = () => undefined, onGossip = () => undefined } = options;
  const reportTampering = (found: Contradiction): void => agent.alert(conflictAlert(log.verifier, found));
  function journaled(version: number | null): SignedSnapshot | undefined {
    const line = version === null ? undefined : journal.line(version);
    return line === undefined ? undefined : parseLine(line);
  }
  const backlog = agent.readiness.declare('backlog', BACKLOG_MS + 2 * (options.timing?.everyMs ?? 0));
  const follower = await followLog(agent, log, {
    ...options,
    before: async (version) => journaled(await journal.versionBefore(version + 1)),
    onPolled(poll) {
      backlog.progress(...worker.position());
      options.onPolled?.(poll, tracker);
    },
  });
  const { tracker } = follower;
  const worker = startDeliveryWorker({
    name: 'verification',
    queue: journal.queue,
    store: agent.state,
    batchMax: BATCH,
    async send(items, signal) {
      for (const item of items) {
        // Throwing keeps the cursor, so the rest waits in the journal and not in the tracker.
        signal.throwIfAborted();
        const error = await tracker.verify(parseLine(journal.lineOf(item).line));
        if (error) throw error;
      }
    },
    onFailure: (error) => logger.debug({ err: error }, 'verification incomplete; retrying'),
    onGap: tracker.drops.add,
    jitter: Math.random,
  });
  const ingester = startIngester({
    journal,
    source,
    trust: log.trust,
    primitives,
    onAdded(added, from) {
      metrics.snapshots.inc({ from }, added.length);
      if (from === 'gossip')
        for (const { snapshot } of added) metrics.lag.observe(Math.max(0, Date.now() - snapshot.time) / 1000);
      onAdded(added);
    },
    onDropped: () => tracker.drops.add(1),
    onContradiction: reportTampering,
    onListed(invalid) {
      const message = `cannot verify the list from ${log.verifier.name}: ${invalid?.message ?? ''}`;
      agent.conditions.set('inconsistent', 'log: list', invalid && { code: invalid.code, message });
    },
    onFailure: (error) => logger.warn({ err: error }, 'cannot backfill snapshots from the log; retrying'),
  });
  agent.onUrls(() => ingester.recheck());
  function receive(received: Received): void {
    const { kind, signedSnapshot, other } = received;
    onGossip(received);
    if (other) reportTampering({ known: other, other: signedSnapshot });
    if (kind !== 'new') return;
    // Does not wait for the journal, because the log can stall a backfill.
    tracker.offer(signedSnapshot);
    ingester.offer(signedSnapshot);
  }
  const observe = ({ size, root, note }: SignedHead): void => {
    if (size === 0) return;
    const known = verifiedAt(tracker.saved, size)?.signed ?? journaled(size - 1);
    const relation = known && relate(ONE_KEY, headOf(known), { size, root, note, key: log.verifier });
    if (relation?.kind === 'forked') agent.alert(forkAlert(log.verifier, relation.evidence!, [size - 1]));
  };
  /** Not added to the journal, which holds only published snapshots. */
  function receiveHead(signed: SignedSnapshot): void {
    observe(headOf(signed));
    tracker.offer(signed);
  }
  agent.listen(log, receive, receiveHead, () => [journal.head, tracker.head]);
  return {
    tracker,
    intake: ingester,
    worker,
    observe,
    close: async () => {
      await Promise.all([ingester.close(), worker.close(), follower.close()]);
    },
  };
}
