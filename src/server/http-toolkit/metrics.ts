// The metrics of a node at /metrics, and those that other servers share with it. Each server has
// one registry. docs/reference/metrics.md is generated from these definitions.
import { X509Certificate } from 'node:crypto';
import { statfs } from 'node:fs/promises';
import { collectDefaultMetrics, Gauge, Histogram, Registry, type Counter } from 'prom-client';
import { type ErrorCode } from '../../core/base/errors.ts';
import { counter, gauge, gauges } from '../../core/base/metrics.ts';

const SECONDS = [0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10];
const BATCH_EVENTS = [1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000];

/** The errors with which a writer's appends fail until a person changes a setting. */
export const LASTING_REFUSALS: readonly ErrorCode[] = [
  'unauthorized',
  'forbidden',
  'key-unconfirmed',
  'trust-outdated',
  'read-only',
];

/** The metrics that several components update. Others register their own with `registry`. */
export interface Metrics {
  readonly registry: Registry;
  readonly added: Counter;
  readonly refused: Counter<'code'>;
  readonly appendErrors: Counter<'code' | 'key'>;
  readonly columnWaitSeconds: Counter;
  readonly malformed: Counter;
  readonly lastEdit: Gauge;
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
  const refused = counter(
    registry,
    'qed_adds_refused_total',
    'Authorized, well-formed appends that the node could not log, by error code.',
    'code',
  );
  // QedClockWrong would miss the increase that creates the series.
  refused.inc({ code: 'clock-wrong' }, 0);
  return {
    registry,
    added: counter(
      registry,
      'qed_events_added_total',
      'Events appended through this node, excluding deduplicated retries.',
    ),
    refused,
    appendErrors: appendErrors(registry),
    columnWaitSeconds: counter(
      registry,
      'qed_column_wait_seconds_total',
      'Time that bulk appends through this node have waited for the columns of any member.',
    ),
    malformed: counter(registry, 'qed_malformed_records_total', 'Malformed records that were skipped.'),
    lastEdit: new Gauge({
      name: 'qed_last_edit_found_timestamp_seconds',
      help: 'When this node last found stored events that someone has edited or deleted; 0 if not since its start.',
      registers,
    }),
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

/** Every series starts at 0, because Prometheus misses the increase that creates a series. */
export function appendErrors(registry: Registry): Metrics['appendErrors'] {
  const errors = counter(
    registry,
    'qed_append_errors_total',
    'Appends answered with an error, by API key (known, even if no longer valid, or unknown) and code: unauthorized, forbidden, key-unconfirmed, trust-outdated, read-only or other.',
    'key',
    'code',
  );
  for (const key of ['known', 'unknown'])
    for (const code of [...LASTING_REFUSALS, 'other']) errors.inc({ key, code }, 0);
  return errors;
}

export function registerDiskMetrics(registry: Registry, path: string): void {
  gauge(registry, 'qed_disk_size_bytes', 'Size of the file system that the data directory is on.', () =>
    statfs(path).then(({ bsize, blocks }) => bsize * blocks),
  );
  gauge(registry, 'qed_disk_free_bytes', 'Available space on the file system of the data directory.', () =>
    statfs(path).then(({ bsize, bavail }) => bsize * bavail),
  );
}

/** Returns the PEM chain that a server presents now, or undefined without TLS. */
export type CurrentCertificate = () => string | undefined;

export function registerCertificateMetric(registry: Registry, certificate: CurrentCertificate): void {
  gauges(
    registry,
    'qed_certificate_expiry_timestamp_seconds',
    'Expiry of each certificate in --tls-cert, in seconds since 1970.',
    'serial',
    () => expiriesOf(certificate()),
  );
}

function expiriesOf(chain = ''): (readonly [serial: string, seconds: number])[] {
  return Array.from(chain.matchAll(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g), ([pem]) => {
    const { serialNumber, validTo } = new X509Certificate(pem);
    return [serialNumber, Date.parse(validTo) / 1000];
  });
}
