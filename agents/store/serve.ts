// Runs a snapshot store: the database, its API, and metrics on a separate port.
import { registerProcessMetrics } from '../../src/http/metrics.ts';
import { type App } from '../../src/http/create-server.ts';
import { formatAddress, listen, type ListenConfig } from '../../src/http/listen.ts';
import { buildMetricsServer, type Health } from '../runtime/metrics-server.ts';
import { watchWrites } from '../runtime/watch-writes.ts';
import { buildStoreApi, createStoreMetrics, type StoreApiOptions } from './api.ts';
import { openSnapshotDatabase, type SnapshotDatabaseOptions } from './database.ts';

export interface ServeOptions extends SnapshotDatabaseOptions, Omit<StoreApiOptions, 'database'> {
  readonly http: ListenConfig;
  readonly metrics: ListenConfig;
}

export interface ServedStore {
  readonly httpAddr: string;
  readonly metricsAddr: string;
  readonly close: () => Promise<void>;
}

export async function serveStore(options: ServeOptions): Promise<ServedStore> {
  let health: Health = 'ready';
  const store = watchWrites(options.store, () => (health = 'degraded'));
  const database = await openSnapshotDatabase({ ...options, store });
  const apps: App[] = [];
  async function close(): Promise<void> {
    await Promise.all(apps.map((app) => app.close()));
    await database.close();
  }
  try {
    const metrics = createStoreMetrics(database);
    registerProcessMetrics(metrics.registry);
    const api = await buildStoreApi({ ...options, database }, metrics);
    apps.push(api);
    const httpAddr = formatAddress(await listen(api, options.http));
    const metricsServer = await buildMetricsServer({ ...options, metrics }, metrics.registry, {
      health: () => health,
    });
    apps.push(metricsServer);
    const metricsAddr = formatAddress(await listen(metricsServer, options.metrics));
    return { httpAddr, metricsAddr, close };
  } catch (error) {
    await close();
    throw error;
  }
}
