// The authorization matrix of the listeners outside a node. They have only local keys.
import { Registry } from 'prom-client';
import { buildMirror } from '../src/server/archive/mirror-server.ts';
import { buildGatewayApi } from '../src/delivery/gateway/api.ts';
import { singleKey } from '../src/server/http-toolkit/auth.ts';
import { type App } from '../src/server/http-toolkit/create-server.ts';
import { createMetrics } from '../src/server/http-toolkit/metrics.ts';
import { silent as logger } from '../testutils/fixtures/silent-logger.ts';
import { buildMetricsServer } from './runtime/metrics-server.ts';
import { buildStoreApi, createStoreMetrics } from './store/api.ts';
import { buildWitness } from './witness/serve.ts';

const keys = [singleKey('valid')];
const options = { access: () => ({ keys }), logger, software: 'qed test' };
/** No request reaches a handler. */
const unused = {} as never;
const PROBES = '/metrics /livez /readyz /healthcheck /status';

/** Paths with a "+" are POST routes. */
const LISTENERS: readonly [name: string, build: () => Promise<App>, open: string, guarded: string][] = [
  [
    'gateway',
    () => buildGatewayApi(unused, options),
    `${PROBES} /info`,
    '+/audit-events +/events +/events/bulk +/events/bulk/digests +/v1/logs +/ingest +/drain',
  ],
  [
    'mirror',
    () => buildMirror({ files: unused, eventKeys: keys, logger }),
    '',
    '/checkpoint /tile/* /private/*',
  ],
  [
    'public mirror',
    () => buildMirror({ files: unused, eventKeys: keys, publicProofs: true, logger }),
    '/checkpoint /tile/*',
    '/private/*',
  ],
  [
    'store',
    () => buildStoreApi({ ...options, database: unused }, createStoreMetrics(unused)),
    '/count /snapshot /checkpoint /snapshots /gaps /conflicts /alert',
    '+/batch +/alert',
  ],
  [
    'witness',
    () => buildWitness({ logger }, unused, '', unused),
    '+/add-checkpoint /:originHash/checkpoint /vkey',
    '',
  ],
  [
    'agent',
    () =>
      buildMetricsServer({ ...options, metrics: createMetrics() }, new Registry(), {
        status: unused,
        health: unused,
      }),
    PROBES,
    '',
  ],
];

it.each(LISTENERS)('enforces the policy of every %s route', async (_name, build, open, guarded) => {
  const app = await build();
  app.addHook('onRequest', (_request, reply) => void reply.code(204).send());
  await app.ready();
  expect(app.policies.size).toBeGreaterThan(0);
  for (const route of app.policies.keys()) {
    const [method, url] = route.split(' ') as ['GET' | 'HEAD' | 'POST', string];
    const listed = method === 'POST' ? `+${url}` : url;
    expect(`${open} ${guarded}`.split(' ')).toContain(listed);
    for (const key of [undefined, 'wrong', 'valid']) {
      const { statusCode } = await app.inject({ method, url, headers: key ? { 'api-key': key } : {} });
      const expected = key === 'valid' || open.split(' ').includes(listed) ? 204 : 401;
      expect([route, key, statusCode]).toEqual([route, key, expected]);
    }
  }
  await app.close();
});
