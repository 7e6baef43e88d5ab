// The relay's health checks and metrics. They need no API key, and contain no events.
import { Counter, Registry } from 'prom-client';
import { gauge } from '../../core/base/metrics.ts';
import { createApp, type App, type AppOptions } from '../../server/http-toolkit/create-server.ts';
import {
  healthRoute,
  livenessRoute,
  metricsRoute,
  PROBE,
} from '../../server/http-toolkit/monitoring-routes.ts';
import { problemsOf } from './problems.ts';
import { type RelayStatus } from './relay.ts';

/** A failover of the database or the log may take this long without failing the health check. */
const GRACE_SECONDS = 10;

export async function buildRelayApi(status: () => RelayStatus, logger: AppOptions['logger']): Promise<App> {
  const app = await createApp({ access: () => ({ keys: [] }), allowedHosts: ['*'], logger });
  livenessRoute(app);
  for (const path of ['/readyz', '/healthcheck'])
    app.get(path, { config: PROBE }, (_request, reply) => {
      const health = healthOf(status());
      return reply.code(health.status === 'ready' ? 200 : 503).send(health);
    });
  healthRoute(app, () => problemsOf(status()));
  metricsRoute(app, createRegistry(status));
  return app;
}

function healthOf({ hasConnected, failure }: RelayStatus) {
  if (!failure)
    return hasConnected
      ? { status: 'ready' }
      : { status: 'not ready', code: 'busy', reason: 'the relay is connecting' };
  const { kind, code, message, hint } = failure.error;
  const reason = `cannot deliver events: ${message}`;
  const isBrief = hasConnected && kind === 'unavailable' && failure.seconds < GRACE_SECONDS;
  return isBrief ? { status: 'ready', warning: reason } : { status: 'not ready', code, reason, hint };
}

function createRegistry(status: () => RelayStatus): Registry {
  const registry = new Registry();
  gauge(
    registry,
    'qed_relay_waiting',
    'Events in the outbox that are not proven to be in the log yet.',
    () => status().backlog?.waiting,
  );
  gauge(
    registry,
    'qed_relay_oldest_waiting_seconds',
    'Age of the oldest waiting event; 0 if there is none.',
    () => status().backlog?.oldestSeconds,
  );
  gauge(
    registry,
    'qed_relay_retained',
    'Delivered events that stay in the outbox until they are archived.',
    () => status().backlog?.retained,
  );
  gauge(
    registry,
    'qed_relay_trouble_seconds',
    'Duration of the current delivery failure; 0 if there is none.',
    () => status().failure?.seconds ?? 0,
  );
  const appended: Counter = new Counter({
    name: 'qed_relay_appended_total',
    help: 'Events that this relay has appended.',
    registers: [registry],
    collect() {
      appended.reset();
      appended.inc(status().appended);
    },
  });
  return registry;
}
