// Subscribes a journal to published snapshots, using gossip with backfill from the log. Conflicting
// snapshots raise a tampering alert with both as evidence.
import { Histogram, type Registry } from 'prom-client';
import { type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { contradict } from '../../../src/protocol/snapshot-conflicts.ts';
import { parseLine, type Received } from '../../../src/gossip/snapshots.ts';
import { type Agent } from '../agent.ts';
import { counter } from '../../../src/base/metrics.ts';
import { conflictAlert } from './fork-alert.ts';
import { type Contradiction } from './snapshot-index.ts';
import { startIngester, type Ingester } from './ordered-ingest.ts';
import { type Journal } from './journal.ts';
import { type TrustedLog } from '../log/resolve-trust.ts';

export interface SubscriptionOptions {
  readonly agent: Agent;
  readonly journal: Journal;
  readonly log: TrustedLog;
  readonly metrics: SubscriptionMetrics;
  /** A verified snapshot that may be newer than those in the journal. */
  readonly head?: () => SignedSnapshot | undefined;
  /** Called with the snapshots that are new in the journal. */
  readonly onAdded?: (added: readonly SignedSnapshot[]) => void;
  /** Called when a snapshot from gossip cannot be saved, or too many are waiting. */
  readonly onDropped?: () => void;
  /** Called for every snapshot from gossip, including known ones. */
  readonly onGossip?: (received: Received) => void;
  /** Called for each head that a peer sends, including known ones. */
  readonly onPeerHead?: (head: SignedSnapshot) => void;
}

export type SubscriptionMetrics = ReturnType<typeof registerSubscriptionMetrics>;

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

export function subscribeToLog({ agent, journal, log, metrics, ...options }: SubscriptionOptions): Ingester {
  const { source, primitives, logger } = agent;
  const { onAdded = () => undefined, onGossip = () => undefined } = options;
  const reportTampering = (found: Contradiction): void => agent.alert(conflictAlert(log.verifier, found));
  const ingester = startIngester({
    journal,
    source,
    trust: { log: log.verifier },
    primitives,
    onAdded(added, from) {
      metrics.snapshots.inc({ from }, added.length);
      if (from === 'gossip')
        for (const { snapshot } of added) metrics.lag.observe(Math.max(0, Date.now() - snapshot.time) / 1000);
      onAdded(added);
    },
    onDropped: options.onDropped,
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
    else if (kind === 'new') ingester.offer(signedSnapshot);
  }
  /** Not added to the journal, which holds only published snapshots. */
  function receiveHead(other: SignedSnapshot): void {
    const line = journal.line(other.snapshot.version);
    const known = line === undefined ? undefined : parseLine(line);
    if (known && contradict(known, other)) reportTampering({ known, other });
    else options.onPeerHead?.(other);
  }
  agent.listen(log, receive, receiveHead, () => [journal.head, options.head?.()]);
  return ingester;
}
