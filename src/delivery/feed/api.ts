// The routes of `qed feed`. Health checks and metrics need no credential, and name no feed.
import { Counter, Registry } from 'prom-client';
import { QedError } from '../../core/base/errors.ts';
import { gauge, gauges } from '../../core/base/metrics.ts';
import { singleKey } from '../../server/http-toolkit/auth.ts';
import { createApp, type App, type AppOptions } from '../../server/http-toolkit/create-server.ts';
import {
  healthRoute,
  livenessRoute,
  metricsRoute,
  PROBE,
} from '../../server/http-toolkit/monitoring-routes.ts';
import { type Daemon, type DaemonStatus } from './daemon.ts';
import { problemsOf } from './problems.ts';
import { FEED_STATES } from './status.ts';

/** A failover, or a restart of the application, may take this long without failing the check. */
const GRACE_MS = 10_000;
const KEY_HINT = 'Start qed feed with QED_FEED_SECRET, and send that secret as a bearer token.';

export async function buildFeedApi(
  daemon: Daemon,
  secret: string | undefined,
  logger: AppOptions['logger'],
): Promise<App> {
  // `hasKeyFile` keeps the status closed if there is no secret.
  const access = {
    keys: secret === undefined ? [] : [singleKey(secret)],
    hasKeyFile: true,
    keyHint: KEY_HINT,
  };
  const app = await createApp({ access: () => access, allowedHosts: ['*'], logger });
  livenessRoute(app);
  for (const path of ['/readyz', '/healthcheck'])
    app.get(path, { config: PROBE }, (_request, reply) => {
      const health = healthOf(daemon.status());
      return reply.code(health.status === 'ready' ? 200 : 503).send(health);
    });
  healthRoute(app, () => problemsOf(daemon.status(), Date.now()));
  metricsRoute(app, createRegistry(daemon));

  const config = { scope: 'admin' } as const;
  app.get('/feeds', { config }, () => {
    const { readAt, error } = daemon.status().list;
    const list = {
      readAt: readAt === undefined ? null : new Date(readAt).toISOString(),
      error: error?.message ?? null,
    };
    return { list, feeds: daemon.feeds() };
  });
  app.get<{ Params: { name: string } }>('/feeds/:name', { config }, ({ params }) => {
    const [feed] = daemon.feeds(params.name);
    if (feed) return feed;
    throw new QedError('not-found', 'the list had no feed of this name when it was last read');
  });
  return app;
}

function healthOf({ size, list, violation, quiet, problem, warning }: DaemonStatus) {
  const hasStarted = size !== undefined && list.readAt !== undefined;
  const error = violation ?? problem?.cause;
  if (!error)
    return hasStarted
      ? { status: 'ready', warning: (warning ?? quiet)?.message }
      : { status: 'not ready', code: 'busy', reason: 'the feed is starting' };
  const { kind, code, message: reason, hint } = error;
  const isBrief = hasStarted && kind === 'unavailable' && Date.now() - problem!.since < GRACE_MS;
  return isBrief ? { status: 'ready', warning: reason } : { status: 'not ready', code, reason, hint };
}

function createRegistry(daemon: Daemon): Registry {
  const registry = new Registry();
  function byState(measure: (lags: readonly number[]) => number) {
    const feeds = daemon.feeds();
    const lagsOf = (state: string) =>
      feeds.filter((feed) => feed.state === state).map((feed) => feed.lagSeconds);
    return FEED_STATES.map((state) => [state, measure(lagsOf(state))] as const);
  }
  const total = (name: 'delivered' | 'failures') => ({
    registers: [],
    collect(this: Counter) {
      this.reset();
      this.inc(daemon.status()[name]);
    },
  });
  gauges(registry, 'qed_feed_feeds', 'Feeds in each state.', 'state', () => byState((lags) => lags.length));
  gauges(registry, 'qed_feed_lag_seconds', 'The largest lag among the feeds in each state.', 'state', () =>
    byState((lags) => Math.max(0, ...lags)),
  );
  gauge(registry, 'qed_feed_healthy', '1 if the health check passes.', () =>
    Number(healthOf(daemon.status()).status === 'ready'),
  );
  gauge(registry, 'qed_feed_list_readable', '0 if the latest attempt to read the list has failed.', () =>
    Number(daemon.status().list.error === undefined),
  );
  gauge(
    registry,
    'qed_feed_verification_failed',
    '1 once the log has failed verification, which stops delivery until a restart.',
    () => Number(daemon.status().violation !== undefined),
  );
  registry.registerMetric(
    new Counter({
      name: 'qed_feed_delivered_events_total',
      help: 'Events that destinations have accepted.',
      ...total('delivered'),
    }),
  );
  registry.registerMetric(
    new Counter({
      name: 'qed_feed_delivery_failures_total',
      help: 'Requests to destinations that have failed.',
      ...total('failures'),
    }),
  );
  return registry;
}
