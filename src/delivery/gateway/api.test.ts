// The gateway API in front of a real node, without a network.
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { createGatewayClient } from '../../client/append/gateway-client.ts';
import { createClient } from '../../client/client.ts';
import { type Transport } from '../../client/transport/transport.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { nativeDigest } from '../../core/crypto/hash-node.ts';
import { type App } from '../../server/http-toolkit/create-server.ts';
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { buildGatewayApi } from './api.ts';
import { createGateway, type Gateway, type GatewayOptions } from './gateway.ts';
import { silent } from '../../../testutils/fixtures/silent-logger.ts';

interface Opened {
  readonly log: TestApi;
  readonly gateway: Gateway;
  readonly app: App;
  /** Simulates a log outage while true. */
  isAway: boolean;
  readonly spool: string;
  readonly events: string[];
}

async function withGateway(
  work: (opened: Opened) => Promise<void>,
  {
    proxy,
    ...options
  }: Partial<GatewayOptions> & {
    readonly proxy?: (log: Transport) => Transport;
  } = {},
): Promise<void> {
  await withTempDir(async (spool) => {
    const log = await openTestApi();
    const direct = injectTransport(log.app);
    const reach = proxy?.(direct) ?? direct;
    const opened = { log, isAway: false, spool, events: [] as string[] };
    const gateway = await createGateway({
      to: ['http://127.0.0.1'],
      spool,
      transport: (...request) =>
        opened.isAway ? Promise.reject(new Error('the log is away')) : reach(...request),
      onEvent: ({ kind }) => void opened.events.push(kind),
      ...options,
    });
    const access = () => ({ keys: [] });
    const app = await buildGatewayApi(gateway, { access, logger: silent });
    try {
      await work(Object.assign(opened, { gateway, app }));
    } finally {
      await app.close();
      await gateway.close();
      await log.close();
    }
  });
}

async function post(app: App, url: string, body: unknown, headers: Record<string, string> = {}) {
  const payload = typeof body === 'string' ? body : JSON.stringify(body);
  const all = { 'content-type': 'application/json', ...headers };
  const response = await app.inject({ method: 'POST', url, payload, headers: all });
  return { status: response.statusCode, json: response.json<Record<string, unknown>>() };
}

async function delivered({ gateway }: Opened): Promise<void> {
  await until('all events are delivered', () => gateway.status().waiting === 0);
}

it('refuses audit events and unknown parameters, and spools nothing', () =>
  withGateway(async ({ app, gateway }) => {
    expect(await post(app, '/audit-events', { action: 'a', actor: { id: 'u' } })).toMatchObject({
      status: 400,
      json: { hint: expect.stringContaining('to a node') as string },
    });
    for (const query of ['tenant=acme', 'label=a'])
      expect(await post(app, `/events?${query}`, { event: 'a' })).toMatchObject({ status: 400 });
    expect(gateway.status().next).toBe(0);
  }));

it('queues a standard event of the SDK once, despite an outage and a lost response', () =>
  withGateway(async (opened) => {
    const gateway = injectTransport(opened.app);
    const node = injectTransport(opened.log.app);
    const endpoint = 'http://127.0.0.1';
    const event = { action: 'user.login', actor: { id: 'u1' } };
    let attempts = 0;
    const transport: Transport = async (...request) => {
      const response = await gateway(...request);
      if (++attempts === 1) throw new Error('connection reset');
      return response;
    };
    const { record } = createGatewayClient({ endpoint, transport });
    opened.isAway = true;
    const { range: _, ...queued } = await record(event);
    expect([queued, attempts]).toEqual([{ queued: true, offset: 0 }, 2]);
    opened.isAway = false;
    await delivered(opened);
    const trust = opened.log.node.identity.signer.vkey;
    const client = createClient({ endpoints: [endpoint], transport: node, trust, primitives: NATIVE });
    expect(await client.search('actor.id=u1 salt:* occurredAt:*').count()).toBe(1);

    await expect(record({ ...event, ...({ tenant: undefined } as object) })).rejects.toThrow('is undefined');
    await expect(Reflect.apply(record, null, [event, { idempotencyKey: 'k' }])).rejects.toThrow(
      'unknown option',
    );
    await expect(createGatewayClient({ endpoint, transport: node }).record(event)).rejects.toThrow(
      'not a gateway',
    );
  }));

it('accepts the same requests as a node, returns receipts and adds its label', () =>
  withGateway(async (opened) => {
    const { app, log } = opened;
    const one = await post(app, '/events', { event: 'a', labels: ['user:alice'] });
    expect(one).toMatchObject({
      status: 202,
      json: { offset: 0, eventDigest: encodeHex(nativeDigest('a')) },
    });
    const lines = `{"event":"b"}\n{"eventBase64":"/w=="}\n{"event":"","empty":true}\n{"json":{"b":1,"a":2}}`;
    const many = await post(app, '/events/bulk', lines, { 'content-type': 'application/x-ndjson' });
    expect(many).toMatchObject({ status: 202, json: { offsets: [1, 4] } });
    const payload = Buffer.from(nativeDigest('c'));
    const headers = { 'content-type': 'application/octet-stream' };
    const digests = await app.inject({ method: 'POST', url: '/events/bulk/digests', payload, headers });
    expect(digests.json()).toMatchObject({ offsets: [5, 5] });
    await delivered(opened);
    const trust = log.node.identity.signer.vkey;
    const client = createClient({
      endpoints: ['http://log'],
      transport: injectTransport(log.app),
      trust,
      primitives: NATIVE,
    });
    const found = [];
    for await (const { text, payload } of client.findByLabel('gateway:1')) found.push(text ?? payload);
    expect(found.reverse()).toEqual(['a', 'b', Uint8Array.of(0xff), '', '{"a":2,"b":1}', undefined]);
    const labelled = [];
    for await (const { text } of client.findByLabel('user:alice')) labelled.push(text);
    expect(labelled).toEqual(['a']);
  }));

it('rejects a verifying client before spooling, so that it can turn to a node', () =>
  withGateway(async ({ app, gateway, log }) => {
    const trust = log.node.identity.signer.vkey;
    const transport = injectTransport(app);
    const client = createClient({ endpoints: ['http://127.0.0.1'], transport, trust, primitives: NATIVE });
    const refusal = { code: 'bad-request', hint: expect.stringContaining('Nothing was logged') as string };
    await expect(client.add('a')).rejects.toMatchObject(refusal);
    await expect(client.addBulk(['a', 'b'])).rejects.toMatchObject(refusal);
    await expect(client.info()).rejects.toMatchObject(refusal);
    for (const { reason } of (await Promise.allSettled(
      ['a', 'b', 'c'].map((event) => client.add(event)),
    )) as PromiseRejectedResult[])
      expect(reason).toMatchObject(refusal);
    expect(gateway.status().next).toBe(0);
  }));

it('accepts OpenTelemetry log records with labels', () =>
  withGateway(async (opened) => {
    const rules = [{ name: 'user', pointer: '/attributes/enduser.id', type: 'value' }];
    expect((await post(opened.log.app, '/rules', { rules })).status).toBe(201);
    const value = { stringValue: 'alice' };
    const record = { body: { stringValue: 'paid' }, attributes: [{ key: 'enduser.id', value }] };
    const logs = { resourceLogs: [{ scopeLogs: [{ logRecords: [record] }] }] };
    for (let times = 0; times < 2; times++) {
      expect(await post(opened.app, '/v1/logs', logs, { 'idempotency-key': 'k' })).toEqual({
        status: 200,
        json: {},
      });
    }
    await delivered(opened);
    const found = await post(opened.log.app, '/proofs/label', { label: 'user:alice' });
    expect(found.json['events']).toHaveLength(1);
    expect(opened.gateway.status().next).toBe(1);
  }));

it('spools /ingest records during an outage, and deduplicates only by key', () =>
  withGateway(async (opened) => {
    opened.isAway = true;
    const key = { 'idempotency-key': 'batch 1' };
    for (const headers of [{}, {}, key, key])
      expect(await post(opened.app, '/ingest', '[{"a": 1.0},2]', headers)).toEqual({
        status: 200,
        json: { accepted: 2 },
      });
    expect((await post(opened.app, '/ingest', '{}', key)).status).toBe(409);
    opened.isAway = false;
    await delivered(opened);
    const found = await post(opened.log.app, '/proofs/label', { label: 'gateway:1' });
    expect(found.json['events']).toHaveLength(6);
  }));

it('deduplicates a retry and rejects its key for different events', () =>
  withGateway(async (opened) => {
    const key = { 'idempotency-key': 'order 4711' };
    const first = await post(opened.app, '/events', { event: 'a' }, key);
    expect(await post(opened.app, '/events', { event: 'a' }, key)).toMatchObject({
      status: 202,
      json: { offset: 0 },
    });
    expect((await post(opened.app, '/events', { event: 'b' }, key)).json).toMatchObject({
      code: 'key-reused',
    });
    expect(first.status).toBe(202);
    expect(opened.gateway.status().next).toBe(1);
  }));

it.each<[string, unknown]>([
  ['an event that is too long', { event: 'a'.repeat(1024 * 1024 + 1) }],
  ['the label of a gateway', { event: 'a', labels: ['gateway:1'] }],
  ['sixteen labels', { event: 'a', labels: Array.from({ length: 16 }, (_, i) => `${i}`) }],
  ['a tenant without an API key', { event: 'a', tenant: 'acme' }],
])('rejects before spooling: %s', (_, event) =>
  withGateway(async ({ app, gateway }) => {
    expect((await post(app, '/events', event)).status).toBeGreaterThanOrEqual(400);
    expect(gateway.status().next).toBe(0);
  }),
);

it('spools events during an outage, reports it, and rejects events when full', () =>
  withGateway(
    async (opened) => {
      const { app, gateway } = opened;
      opened.isAway = true;
      const event = 'a'.repeat(4_000);
      expect((await post(app, '/events', { event })).status).toBe(202);
      expect((await post(app, '/events', { event })).status).toBe(202);
      expect(await post(app, '/events', { event })).toMatchObject({
        status: 503,
        json: { code: 'spool-full' },
      });
      await until('the gateway notices', () => gateway.status().trouble !== null);
      expect((await app.inject({ url: '/metrics' })).body).toContain('qed_gateway_waiting 2');
      opened.isAway = false;
      await delivered(opened);
      await until('the error clears', () => gateway.status().trouble === null);
      expect((await post(app, '/events', { event })).status).toBe(202);
    },
    { bytesMax: 10_000 },
  ));

it('delivers pending events and rejects new ones when draining', () =>
  withGateway(async ({ app, gateway }) => {
    await gateway.add({ paid: 10 }, { labels: ['account:42'] });
    expect((await post(app, '/drain', {})).json).toMatchObject({
      waiting: 0,
      acknowledged: 1,
      isDraining: true,
    });
    expect((await post(app, '/events', { event: 'late' })).status).toBe(503);
    await gateway.drained;
  }));

it(
  'does not delay shutdown for a drain that cannot complete',
  () =>
    withGateway(async (opened) => {
      opened.isAway = true;
      await opened.gateway.add('pending');
      const draining = post(opened.app, '/drain', {});
      await until('it is draining', () => opened.gateway.status().isDraining);
      await opened.app.close();
      expect((await draining).status).toBe(503);
    }),
  10_000,
);

const statuses = (app: App): Promise<number[]> =>
  Promise.all(
    ['/livez', '/readyz', '/healthcheck'].map(async (url) => (await app.inject({ url })).statusCode),
  );

const refusedIn = (spool: string): unknown => JSON.parse(readFileSync(join(spool, 'refused.ndjson'), 'utf8'));

it('returns the receipt of a repeated request when the spool is full', () =>
  withGateway(
    async (opened) => {
      opened.isAway = true;
      const add = (text: string, idempotencyKey: string) =>
        opened.gateway.add(text.repeat(800), { idempotencyKey });
      const [first, concurrent] = await Promise.all([add('a', 'one'), add('a', 'one')]);
      expect([concurrent, await add('a', 'one')]).toEqual([first, first]);
      await expect(add('b', 'one')).rejects.toMatchObject({ code: 'key-reused' });
      await expect(add('a', 'two')).rejects.toMatchObject({ code: 'spool-full' });
      expect(await statuses(opened.app)).toEqual([200, 503, 503]);
    },
    { bytesMax: 1_000 },
  ));

it("splits batches after a proxy's 413, and sets aside an event that never fits", () =>
  withGateway(
    async (opened) => {
      const events = [600, 601, 2_000, 602].map((length) => 'x'.repeat(length));
      await post(opened.app, '/events/bulk', { events });
      await delivered(opened);
      const logged = events.map(
        (event) => opened.log.node.reader.membership(nativeDigest(event)).proof.exists,
      );
      expect(logged).toEqual([true, true, false, true]);
      expect(refusedIn(opened.spool)).toMatchObject({ offset: 2, eventBase64: btoa(events[2]!) });
      const metrics = async () => (await opened.app.inject({ url: '/metrics' })).body;
      expect(await metrics()).toContain('\nqed_gateway_refused 1');
      rmSync(join(opened.spool, 'refused.ndjson'));
      expect(await metrics()).toContain('\nqed_gateway_refused 0');
    },
    {
      proxy:
        (log) =>
        (...request) =>
          (request[3]?.length ?? 0) > 1_000
            ? Promise.resolve({ status: 413, headers: {}, bytes: Buffer.from('<html>') })
            : log(...request),
    },
  ));

it('reports one continuous failure and backs off when reads succeed but writes fail', async () => {
  let attempts: number[] | undefined;
  await withGateway(
    async (opened) => {
      const { gateway, app, events } = opened;
      await gateway.add('first');
      await delivered(opened);
      const times: number[] = (attempts = []);
      await gateway.add('second');
      await until('five attempts', () => times.length >= 5);
      expect(times[4]! - times[3]!).toBeGreaterThan(190);
      expect(events).toEqual(['claimed', 'delivery-failed']);
      const { status } = gateway;
      expect(status().failingSince).toBeLessThanOrEqual(times[0]!);
      Object.assign(gateway, { status: () => ({ ...status(), failingSince: Date.now() - 10_000 }) });
      expect(await statuses(app)).toEqual([200, 200, 503]);
      Object.assign(gateway, { status });
      attempts = undefined;
      await until('delivery resumes', () => events.includes('recovered'));
      expect(await statuses(app)).toEqual([200, 200, 200]);
    },
    {
      proxy:
        (log) =>
        async (...request) => {
          if (!attempts || !request[1].endsWith('/events/bulk')) return log(...request);
          const sentAt = Date.now();
          attempts.push(sentAt);
          await until('the attempt has taken time', () => Date.now() > sentAt);
          return { status: 401, headers: {}, bytes: new Uint8Array(0) };
        },
    },
  );
});

it('fails the health check after ten seconds without a response, but not while idle', async () => {
  let respond: (() => void) | undefined;
  const { now } = Date;
  async function statusesLater(app: App): Promise<number[]> {
    Date.now = () => now() + 10_000;
    return statuses(app).finally(() => (Date.now = now));
  }
  await withGateway(
    async (opened) => {
      await opened.gateway.add('first');
      await until('the request is sent', () => respond !== undefined);
      const stalled = await statusesLater(opened.app);
      respond!();
      expect(stalled).toEqual([200, 200, 503]);
      await delivered(opened);
      await until('it is idle and healthy', async () => (await statusesLater(opened.app))[2] === 200);
    },
    {
      proxy:
        (log) =>
        async (...request) => {
          if (!respond && request[1].endsWith('/events/bulk'))
            await new Promise<void>((resolve) => (respond = resolve));
          return log(...request);
        },
    },
  );
});

it('removes released payloads from all files', () =>
  withGateway(async (opened) => {
    const db = join(opened.spool, 'db');
    const isStored = () => readdirSync(db).some((name) => readFileSync(join(db, name)).includes('diagnosis'));
    await opened.gateway.add('diagnosis');
    expect(isStored()).toBe(true);
    await delivered(opened);
    await opened.gateway.close();
    expect(isStored()).toBe(false);
  }));

it('rejects a malformed URL at startup', async () => {
  const started = withTempDir((spool) => createGateway({ to: ['log:8800'], spool }));
  await expect(started).rejects.toMatchObject({ code: 'option-malformed' });
});

it('is not ready if its key is rejected before the spool has ever had a range', async () => {
  let isRejected = true;
  const bytes = Buffer.from(JSON.stringify({ code: 'unauthorized', message: 'invalid API key' }));
  const proxy =
    (log: Transport): Transport =>
    (...request) =>
      isRejected ? Promise.resolve({ status: 401, headers: {}, bytes }) : log(...request);
  await withGateway(
    async (opened) => {
      const { gateway, app } = opened;
      const failing = () => until('delivery fails', () => gateway.status().trouble !== null);
      await failing();
      expect(await statuses(app)).toEqual([200, 503, 503]);
      await gateway.add('kept');
      isRejected = false;
      await delivered(opened);
      // A recovery suspends keys, and the gateway must spool events until they are confirmed.
      isRejected = true;
      await gateway.add('spooled');
      await failing();
      expect((await app.inject({ url: '/readyz' })).statusCode).toBe(200);
    },
    { proxy },
  );
});

it('is ready only once it has a range, and never at the public address', async () => {
  const reply = (status: number, body: object) => ({
    status,
    headers: {},
    bytes: Buffer.from(JSON.stringify(body)),
  });
  const refusal = reply(404, { code: 'not-found', message: 'the public address', hint: 'Use another.' });
  let response: typeof refusal | undefined = reply(500, {});
  const proxy =
    (log: Transport): Transport =>
    (...request) =>
      response ? Promise.resolve(response) : log(...request);
  await withGateway(
    async (opened) => {
      const { gateway, app } = opened;
      async function readinessAfter(trouble: string): Promise<unknown> {
        await until('delivery fails', () => gateway.status().trouble?.includes(trouble) === true);
        return (await app.inject({ url: '/readyz' })).json();
      }
      const misdirected = {
        status: 'not ready',
        hint: expect.stringContaining('private address') as unknown,
      };
      expect(await statuses(app)).toEqual([200, 503, 503]);
      expect(await readinessAfter('500')).toMatchObject({ status: 'not ready', code: 'unreachable' });
      response = refusal;
      await gateway.add('kept');
      expect(await readinessAfter('the public address')).toMatchObject(misdirected);
      response = undefined;
      await delivered(opened);
      response = reply(404, {});
      await gateway.add('spooled');
      expect(await readinessAfter('404')).toMatchObject({ status: 'ready' });
      response = refusal;
      expect(await readinessAfter('the public address')).toMatchObject(misdirected);
    },
    { proxy },
  );
});
