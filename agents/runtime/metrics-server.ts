// Serves metrics, health and status for stores and agents on a separate port.
//
// /healthcheck returns 200 if healthy, 409 if tampering is proven, and 503 if a check failed or
// has not succeeded recently.
import { type Registry } from 'prom-client';
import { createApp, type App, type AppOptions } from '../../src/server/http-toolkit/create-server.ts';
import { livenessRoute, metricsRoute, PROBE } from '../../src/server/http-toolkit/monitoring-routes.ts';
import { type Readiness } from './readiness.ts';
import { gauge } from '../../src/core/base/metrics.ts';

export type Health = 'ready' | 'tampering' | 'degraded';

const statusOfHealth: Readonly<Record<Health, number>> = { ready: 200, tampering: 409, degraded: 503 };

interface Reports {
  readonly status?: () => unknown;
  readonly health: () => Health;
  readonly unmet?: Readiness['unmet'];
}

export async function buildMetricsServer(
  options: AppOptions,
  registry: Registry,
  { status, health, unmet }: Reports,
): Promise<App> {
  const app = await createApp(options);
  const config = { scope: 'anyone' } as const;
  metricsRoute(app, registry);
  livenessRoute(app);
  // Independent of health: an agent that has evidence must stay reachable, and so must a witness,
  // which a node may need in order to start.
  app.get('/readyz', { config: PROBE }, () => ({ status: 'ready' }));
  app.get('/healthcheck', { config: PROBE }, (_request, reply) => {
    const current = health();
    return reply.code(statusOfHealth[current]).send({ status: current, unmet: unmet?.() });
  });
  if (status) app.get('/status', { config }, () => status());
  return app;
}

/** The progress of any role. `read` returns undefined until the log is known. */
export function verifiedEventsGauge(registry: Registry, read: () => number | undefined): void {
  gauge(registry, 'qed_agent_verified_events', 'Log size in the latest verified snapshot.', read);
}
