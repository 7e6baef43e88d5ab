// The metrics of a node at /metrics. Each node has one registry. docs/reference/metrics.md is
// generated from these definitions.
import { collectDefaultMetrics, Gauge, Histogram, Registry, type Counter } from 'prom-client';
import { counter } from '../base/metrics.ts';

const SECONDS = [0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10];
const BATCH_EVENTS = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000];

/** The metrics that several components update. Others register their own with `registry`. */
export interface Metrics {
  readonly registry: Registry;
  readonly added: Counter;
  readonly refused: Counter<'code'>;
  readonly columnWaitSeconds: Counter;
  readonly malformed: Counter;
  readonly withheldPayloads: Gauge;
  readonly purgeFailing: Gauge;
  readonly batchEvents: Histogram;
  readonly commitSeconds: Histogram;
  readonly proofs: Counter<'kind'>;
  readonly cosignatures: Histogram;
  readonly cosignSeconds: Histogram;
  readonly published: Counter;
  readonly witnessRequests: Counter<'outcome' | 'witness'>;
  readonly witnessQuorum: Counter<'outcome'>;
  readonly requestSeconds: Histogram<'method' | 'route' | 'status'>;
}

let processRegistry: Registry | undefined;

/**
 * Adds the metrics of the Node.js process. They are created once, because their collectors cannot
 * be stopped, and would keep every closed server of the process in memory.
 */
export function registerProcessMetrics(registry: Registry): void {
  if (!processRegistry) {
    processRegistry = new Registry();
    // Each sample of the event loop lag wakes an idle process.
    collectDefaultMetrics({ register: processRegistry, eventLoopMonitoringPrecision: 100 });
  }
  for (const { name } of processRegistry.getMetricsAsArray())
    registry.registerMetric(processRegistry.getSingleMetric(name)!);
}

export function createMetrics(): Metrics {
  const registry = new Registry();
  const registers = [registry];
  return {
    registry,
    added: counter(
      registry,
      'qed_events_added_total',
      'Events appended through this node, excluding deduplicated retries.',
    ),
    refused: counter(registry, 'qed_adds_refused_total', 'Failed append requests, by error code.', 'code'),
    columnWaitSeconds: counter(
      registry,
      'qed_column_wait_seconds_total',
      'Time that bulk appends through this node have waited for the columns of any member.',
    ),
    malformed: counter(registry, 'qed_malformed_records_total', 'Malformed records that were skipped.'),
    withheldPayloads: new Gauge({
      name: 'qed_withheld_payloads',
      help: 'Payloads that this node must store, but could not fetch from any peer. Excludes accepted losses.',
      registers,
    }),
    purgeFailing: new Gauge({
      name: 'qed_purge_failing',
      help: '1 if the last attempt to delete erased or expired payloads failed or was skipped.',
      registers,
    }),
    batchEvents: new Histogram({
      name: 'qed_batch_events',
      help: 'Events per record proposed by this node.',
      buckets: BATCH_EVENTS,
      registers,
    }),
    commitSeconds: new Histogram({
      name: 'qed_commit_seconds',
      help: 'Time from proposing a record until it is durable and applied.',
      buckets: SECONDS,
      registers,
    }),
    proofs: counter(
      registry,
      'qed_proofs_total',
      'Proofs generated, by kind: presence, absence, incremental, memberships, label, list or selection.',
      'kind',
    ),
    cosignatures: new Histogram({
      name: 'qed_cosignatures',
      help: 'Node cosignatures per published snapshot.',
      buckets: [1, 2, 3, 4, 5, 6, 7, 8, 9],
      registers,
    }),
    cosignSeconds: new Histogram({
      name: 'qed_cosign_seconds',
      help: 'Time that a publication waited for the cosignatures of other nodes.',
      buckets: SECONDS,
      registers,
    }),
    published: counter(
      registry,
      'qed_snapshots_published_total',
      'Snapshots that this node has published as the leader, including repeats.',
    ),
    witnessRequests: counter(
      registry,
      'qed_witness_requests_total',
      'Requests to external witnesses, by outcome: cosigned, refused or silent.',
      'witness',
      'outcome',
    ),
    witnessQuorum: counter(
      registry,
      'qed_witness_quorum_total',
      'Publications sent to external witnesses, by quorum outcome: reached or missed.',
      'outcome',
    ),
    requestSeconds: requestSeconds(registers),
  };
}

export function requestSeconds(registers: Registry[]) {
  return new Histogram({
    name: 'qed_request_seconds',
    help: 'Time from the first byte of a request until its response is sent, by route, method and status.',
    labelNames: ['route', 'method', 'status'] as const,
    buckets: SECONDS,
    registers,
  });
}
