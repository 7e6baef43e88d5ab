// The relay's loop, as its health check and metrics show it.
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { jsonResponse } from '../../../testutils/fakes/log-transport.ts';
import { memoryOutbox } from '../../../testutils/fakes/memory-outbox.ts';
import { administrators, postAs } from '../../../testutils/fixtures/api-client.ts';
import { silent } from '../../../testutils/fixtures/silent-logger.ts';
import { dropPayloads, openTestApi } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { Cleanup } from '../../core/base/cleanup.ts';
import { QedError } from '../../core/base/errors.ts';
import { type Transport } from '../../client/transport/transport.ts';
import { buildRelayApi } from './api.ts';
import { type Outbox } from './outbox.ts';
import { Relay } from './relay.ts';

let cleanup: Cleanup;
beforeEach(() => void (cleanup = new Cleanup()));
afterEach(() => cleanup.close());

/** Starts a relay on an outbox with one event. */
async function start({ apiKey = 'admin', isTampering = false, dropsPayloads = false } = {}) {
  const api = await openTestApi({ api: { access: administrators('admin') } });
  cleanup.defer(api.close);
  if (dropsPayloads) dropPayloads(api.node);
  const world = {
    down: '',
    unparseable: undefined as RegExp | undefined,
    isTampering,
    time: Date.now(),
    trust: api.node.identity.signer.vkey,
    trustReads: 0,
    appends: 0,
    /** Answers the appends that contain the word "poison". */
    proxy: undefined as (() => ReturnType<Transport>) | undefined,
  };
  const outage = () => Promise.reject(new QedError('unreachable', `${world.down} is down`));
  const outbox = memoryOutbox();
  outbox.commit('acme', 'paid');
  const claim: Outbox['claim'] = (wanted) =>
    world.down === 'the database' ? outage() : outbox.claim(wanted);
  const transport: Transport = (method, url, headers, body, ...rest) => {
    if (world.unparseable?.test(url)) return Promise.resolve(jsonResponse(200, { status: 'maintenance' }));
    if (url.includes('/events')) world.appends++;
    if (world.proxy && Buffer.from(body ?? []).includes('poison')) return world.proxy();
    const sent =
      body && world.isTampering ? Buffer.from(Buffer.from(body).toString().replace('paid', 'void')) : body;
    return world.down === 'the log'
      ? outage()
      : injectTransport(api.app)(method, url, headers, sent, ...rest);
  };
  const warn = jest.fn();
  const relay = new Relay({
    outbox: { ...outbox, claim },
    connection: {
      endpoints: ['http://127.0.0.1'],
      apiKey,
      discover: false,
      transport,
      now: () => world.time,
    },
    readTrust() {
      world.trustReads++;
      return world.trust;
    },
    logger: { ...silent, warn },
  });
  cleanup.defer(() => relay.stop());
  const app = await buildRelayApi(() => relay.status(), silent);
  cleanup.defer(() => app.close());
  /** Makes the proxy withhold its responses until the test ends, and returns their count. */
  function hang(): () => number {
    const response = Promise.withResolvers<Awaited<ReturnType<Transport>>>();
    cleanup.defer(() => response.resolve(jsonResponse(500, {})));
    let count = 0;
    world.proxy = () => {
      count++;
      return response.promise;
    };
    return () => count;
  }
  return {
    hang,
    api,
    world,
    outbox,
    relay,
    warn,
    get: (url: string) => app.inject({ url, headers: { host: 'relay.example.org' } }),
    failed: () => until('delivery fails', () => relay.status().failure !== undefined),
    appended: (count: number) => until(`${count} are appended`, () => relay.status().appended === count),
  };
}

it('logs an event that a label rule could not index', async () => {
  const { api, outbox, warn, appended } = await start();
  await appended(1);
  await postAs(api, 'admin', '/rules', { rules: [{ name: 'day', pointer: '/action', type: 'date' }] });
  outbox.commit('acme', '2026-03-01T12:00:00Z', 'no date');
  await appended(3);
  expect(warn.mock.calls).toEqual([
    [{ version: api.node.reader.version, rules: ['day'] }, expect.stringContaining('could not index')],
  ]);
});

it.each(['the log', 'the database'])('reports a long outage of %s, and resumes', async (side) => {
  const { world, outbox, get, failed, appended } = await start();
  await appended(1);
  world.down = side;
  outbox.commit('acme', 'later');
  await failed();
  expect((await get('/healthcheck')).json()).toEqual({
    status: 'ready',
    warning: `cannot deliver events: ${side} is down`,
  });
  world.time += 10_000;
  expect([(await get('/healthcheck')).statusCode, (await get('/livez')).statusCode]).toEqual([503, 200]);
  expect((await get('/metrics')).body.split('\n')).toEqual(
    expect.arrayContaining([
      'qed_relay_trouble_seconds 10',
      'qed_relay_appended_total 1',
      'qed_relay_waiting 1',
    ]),
  );
  expect((await get('/health')).statusCode).toBe(200);
  world.time += 50_000;
  expect((await get('/health')).statusCode).toBe(503);
  world.down = '';
  await appended(2);
  expect((await get('/health')).json()).toEqual({ status: 'ok', problems: [] });
  expect((await get('/healthcheck')).json()).toEqual({ status: 'ready' });
});

it('fails its health check at once with a wrong API key, and logs nothing', async () => {
  const { api, get, failed } = await start({ apiKey: 'wrong' });
  await failed();
  expect((await get('/healthcheck')).json()).toMatchObject({ status: 'not ready', code: 'unauthorized' });
  expect(api.node.reader.version).toBeUndefined();
});

it('fails its health check at once if the log drops a payload', async () => {
  const { get, failed } = await start({ dropsPayloads: true });
  await failed();
  expect((await get('/healthcheck')).json()).toMatchObject({
    status: 'not ready',
    code: 'payload-not-stored',
  });
});

it.each([/proofs|snapshots/, /events/])('pauses while %s is unparseable, and resumes', async (route) => {
  const { world, outbox, relay, failed, appended } = await start();
  await appended(1);
  world.unparseable = route;
  outbox.commit('acme', 'later');
  await failed();
  const { error } = relay.status().failure!;
  world.unparseable = undefined;
  await appended(2);
  expect(error.kind).toBe('unavailable');
});

it('stops after a false receipt, until the trust file changes', async () => {
  const { world, outbox, relay, get, failed, appended } = await start({ isTampering: true });
  await failed();
  world.isTampering = false;
  outbox.commit('acme', 'later');
  const { trustReads } = world;
  await until('the relay has retried', () => world.trustReads >= trustReads + 2);
  expect(relay.status().failure?.error.kind).toBe('verification');
  expect((await get('/healthcheck')).statusCode).toBe(503);
  expect(await outbox.backlog()).toMatchObject({ waiting: 2 });
  world.trust += '\n';
  await appended(1);
});

it('delivers other tenants, also those of the same batch, while a request hangs', async () => {
  const { outbox, hang, appended } = await start();
  await appended(1);
  const hanging = hang();
  // Enough rows that the next tenant has its own request.
  outbox.commit('acme', 'poison', ...Array.from({ length: 40 }, () => 'later'));
  outbox.commit('globex', 'a');
  await until('the request hangs', () => hanging() === 1);
  outbox.commit('globex', 'b');
  await until('only acme waits', async () => (await outbox.backlog()).waiting === 41);
  expect(hanging()).toBe(1);
});

it('delivers other tenants, also one that shared the request, while many retries hang', async () => {
  const { world, outbox, hang, appended } = await start();
  await appended(1);
  world.proxy = () => {
    hang();
    return Promise.resolve(jsonResponse(500, {}));
  };
  for (let i = 0; i < 20; i++) outbox.commit(`org_${i}`, 'poison');
  outbox.commit('globex', 'a');
  const isDelivered = async () => (await outbox.backlog()).waiting === 20;
  await until('the shared row is delivered', isDelivered);
  outbox.commit('globex', 'b');
  await until('the next row is delivered', isDelivered);
});

it('reports a blocked tenant while it delivers others, until the retry succeeds', async () => {
  const { world, outbox, relay, failed, appended } = await start();
  await appended(1);
  world.proxy = () => Promise.resolve(jsonResponse(500, {}));
  outbox.commit('acme', 'poison');
  await failed();
  outbox.commit('globex', 'a');
  await appended(2);
  expect(relay.status().failure?.error.code).toBe('outcome-unknown');
  world.proxy = undefined;
  outbox.makeDue();
  await until('the retry succeeds', () => {
    outbox.makeDue();
    return relay.status().appended === 3;
  });
  expect(relay.status().failure).toBeUndefined();
});

it('lets tenants share requests after an outage of the log', async () => {
  const { world, outbox, failed, appended } = await start();
  await appended(1);
  world.down = 'the log';
  for (let i = 0; i < 320; i++) outbox.commit(`org_${i}`, 'a');
  await failed();
  world.down = '';
  await appended(321);
  expect(world.appends).toBeLessThanOrEqual(20);
});
