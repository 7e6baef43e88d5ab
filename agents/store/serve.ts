// Runs a snapshot store: the database, its API, and metrics on a separate port.
import {
  registerCertificateMetric,
  registerDiskMetrics,
  registerProcessMetrics,
  type CurrentCertificate,
} from '../../src/server/http-toolkit/metrics.ts';
import { formatAddress, listen, type ListenConfig } from '../../src/server/http-toolkit/listen.ts';
import { buildMetricsServer, type Health } from '../runtime/metrics-server.ts';
import { watchWrites } from '../runtime/watch-writes.ts';
import { buildStoreApi, createStoreMetrics, type StoreApiOptions } from './api.ts';
import { openSnapshotDatabase, type SnapshotDatabaseOptions } from './database.ts';
import { reasonOf } from '../../src/core/base/errors.ts';
import { gauge } from '../../src/core/base/metrics.ts';
import { Cleanup } from '../../src/core/base/cleanup.ts';

export interface ServeOptions extends SnapshotDatabaseOptions, Omit<StoreApiOptions, 'database'> {
  readonly http: ListenConfig;
  readonly metrics: ListenConfig;
  /** The data directory, for the disk metrics. Absent for a store in memory. */
  readonly path?: string;
  readonly certificate?: CurrentCertificate;
  /** Verifies the files that the start has skipped, until the store is closed. */
  readonly verifyDeferred?: () => Promise<void>;
}

export async function serveStore(options: ServeOptions) {
  let health: Health = 'ready';
  const store = watchWrites(options.store, () => (health = 'degraded'));
  const database = await openSnapshotDatabase({ ...options, store });
  const { defer, close } = new Cleanup();
  defer(database.close);
  const stop = new AbortController();
  defer(() => stop.abort());
  options.verifyDeferred?.().catch((error: unknown) => {
    if (stop.signal.aborted) return;
    health = 'degraded';
    options.logger.error(
      `cannot verify the stored snapshots: ${reasonOf(error)}; restore --path from a backup`,
    );
  });
  try {
    const metrics = createStoreMetrics(database);
    gauge(
      metrics.registry,
      'qed_store_degraded',
      '1 if the store has found a damaged file or failed to write, else 0.',
      () => (health === 'ready' ? 0 : 1),
    );
    registerProcessMetrics(metrics.registry);
    if (options.path !== undefined) registerDiskMetrics(metrics.registry, options.path);
    if (options.certificate) registerCertificateMetric(metrics.registry, options.certificate);
    const api = await buildStoreApi({ ...options, database }, metrics);
    defer(() => api.close());
    const httpAddr = formatAddress(await listen(api, options.http));
    // As on a node, probes and scrapers need no certificate.
    const metricsServer = await buildMetricsServer(
      { ...options, metrics, tls: undefined },
      metrics.registry,
      {
        health: () => health,
      },
    );
    defer(() => metricsServer.close());
    const metricsAddr = formatAddress(await listen(metricsServer, options.metrics));
    return { httpAddr, metricsAddr, server: api.server, close };
  } catch (error) {
    await close();
    throw error;
  }
}
