// The routes that return events with their proofs.
import { injectTransport } from '../../../testutils/fakes/inject-transport.ts';
import { clientOf, withApi } from '../../../testutils/fixtures/api-client.ts';
import { startLongPoll } from '../../../testutils/fixtures/long-poll.ts';
import { runOnResponse } from '../../../testutils/fixtures/run-query.ts';
import { NATIVE } from '../../../testutils/fixtures/signed-log.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { omitUndefined } from '../../core/base/options.ts';
import { createClient } from '../../client/client.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { nativeDigest } from '../../core/crypto/hash-node.ts';
import { singleKey, type Access } from '../http-toolkit/auth.ts';
import { verifyList } from '../../core/protocol/proofs/list-proof.ts';
import { membershipsQuery } from '../../core/verify/queries/membership.ts';
import { labelResponse, membershipsResponse } from './label-routes.ts';

// Listing over HTTP: pages with proofs, and long polls.
describe('lists', () => {
  /** The node that was opened last. */
  let api: TestApi;
  const opened: TestApi[] = [];
  async function open(options: Parameters<typeof openTestApi>[0] = {}): Promise<TestApi> {
    api = await openTestApi(options);
    opened.push(api);
    return api;
  }

  async function closeAll(): Promise<void> {
    for (const one of opened.splice(0)) await one.close();
  }

  const names = (from: number, count: number): string[] =>
    Array.from({ length: count }, (_, i) => `event ${from + i}`);

  async function listen(options: Parameters<typeof open>[0] = {}) {
    const url = await (await open(options)).app.listen({ port: 0, host: '127.0.0.1' });
    return (init?: RequestInit) => fetch(`${url}/events?from=5&wait=30`, init);
  }

  afterEach(closeAll);

  const add = (...events: readonly string[]) =>
    api.node.writer.add({
      key: undefined,
      eventDigests: Buffer.concat(events.map((event) => nativeDigest(event))),
    });
  const page = async (query: string) => {
    const response = await api.app.inject(`/events?${query}`);
    expect(response.statusCode).toBe(200);
    return response;
  };

  it('returns verifiable pages for current and earlier snapshots', async () => {
    await open();
    await add(...names(0, 5));
    await add(...names(5, 5));
    const trust = { log: api.node.identity.signer.verifier };
    for (const [query, range, versions, last] of [
      ['', { from: 0 }, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9], 9],
      ['from=3&limit=4', { from: 3, limit: 4 }, [3, 4, 5, 6], 9],
      ['from=3&limit=4&at=1', { from: 3, limit: 4 }, [3, 4], 4],
      ['from=10', { from: 10 }, [], 9],
    ] as const) {
      const { entries, snapshot } = verifyList((await page(query)).json(), range, trust, NATIVE);
      expect({ versions: entries.map(({ version }) => version), last: snapshot.version }).toEqual({
        versions,
        last,
      });
    }
    for (const query of ['from=-1', 'from=01', 'limit=1001', 'limit=x', 'wait=31', 'at=10']) {
      expect((await api.app.inject(`/events?${query}`)).statusCode).toBeGreaterThanOrEqual(400);
    }
  });

  it('long-polls until an event arrives or the timeout expires', async () => {
    await open();
    const pending = page('from=0&wait=30');
    await add('event 0');
    expect((await pending).json()).toMatchObject({ entries: [{ version: 0 }] });
    expect((await page('from=1&wait=1')).json()).toMatchObject({ entries: [] });
  });

  it('evicts an unauthenticated reader for one with a key', async () => {
    const access = () => ({ keys: [singleKey('key')] });
    const poll = await listen({ api: { access, readersMax: 4 } });
    const polls = [];
    for (let i = 0; i < 4; i++) polls.push(await startLongPoll(api.node, poll));
    expect((await poll()).status).toBe(503);
    polls.push(await startLongPoll(api.node, () => poll({ headers: { 'api-key': 'key' } })));
    expect((await polls.shift()!.response).status).toBe(503);
    await add(...names(0, 6));
    for (const { response } of polls) expect((await response).status).toBe(200);
  });

  it('rejects readers at the limit until one disconnects', async () => {
    const poll = await listen({ api: { readersMax: 1 } });
    const first = new AbortController();
    await startLongPoll(api.node, () => poll({ signal: first.signal }));
    expect((await poll()).status).toBe(503);
    await add('event 0');
    expect((await page('from=0&wait=30')).json()).toMatchObject({ entries: [{ version: 0 }] });
    first.abort();
    await until(
      'capacity is available',
      async () => (await api.app.inject('/events?from=5&wait=1')).statusCode === 200,
    );
    // After an aborted request, fetch leaves a connection open that would delay the shutdown.
    api.app.server.closeAllConnections();
  });

  it('ends long polls on shutdown', async () => {
    const poll = await listen();
    await add('event 0');
    const { response } = await startLongPoll(api.node, poll);
    const from = performance.now();
    await closeAll();
    expect(await (await response).json()).toMatchObject({ entries: [] });
    expect(performance.now() - from).toBeLessThan(5_000);
  });
});

// Label and bulk membership routes: validation and response size limits.
describe('labels and memberships', () => {
  let api: TestApi;
  beforeAll(async () => {
    api = await openTestApi();
    for (let i = 0; i < 10; i++)
      await post('/events', { event: `${i}`.padEnd(250_000), labels: ['long', `one:${i}`] });
  });
  afterAll(() => api.close());

  const post = (url: string, body: unknown) =>
    api.app.inject({
      method: 'POST',
      url,
      payload: JSON.stringify(body),
      headers: { 'content-type': 'application/json' },
    });
  const trust = () => ({ log: api.node.identity.signer.verifier });

  it('returns a label page that matches the schema and is shortened by large payloads', async () => {
    const response = await post('/proofs/label', { label: 'long' });
    expect(response.rawPayload.length).toBeLessThan(4 * 1024 * 1024);
    expect(labelResponse.parse(response.json()).events.length).toBeLessThan(10);
    const found = [];
    for await (const { version, text } of clientOf(api).findByLabel('long'))
      found.push([version, text?.length]);
    expect(found).toEqual([9, 8, 7, 6, 5, 4, 3, 2, 1, 0].map((version) => [version, 250_000]));
  });

  it('validates the query', async () => {
    expect((await post('/proofs/label', { label: 'one:3' })).json()).toMatchObject({
      events: [{ version: 3 }],
    });
    const rejected = [
      { chains: [] },
      { label: 'a', chains: [{ kind: 1 }] },
      { label: '' },
      { label: 'a', kind: 1 },
      { label: 'a', position: 0 },
      { label: 'a', limit: -1 },
      { label: 'a', limit: 1001 },
      { label: 'a', from: 2, to: 1 },
      { label: 'a', from: -1 },
    ];
    for (const body of rejected) expect((await post('/proofs/label', body)).statusCode).toBe(400);
    expect((await post('/proofs/label', { label: 'a', from: 99 })).json()).toMatchObject({ events: [] });
  });

  it('proves up to 1,000 memberships at once', async () => {
    const eventDigests = Array.from({ length: 1000 }, (_, i) =>
      nativeDigest(`${i}`.padEnd(i < 12 ? 250_000 : 0)),
    );
    const response = await post('/proofs/membership/bulk', { eventDigests: eventDigests.map(encodeHex) });
    membershipsResponse.parse(response.json());
    const { events } = runOnResponse(membershipsQuery(eventDigests, NATIVE.hash), response.json(), trust());
    expect(events.slice(0, 12).map((event) => event?.version ?? null)).toEqual([
      ...Array.from({ length: 10 }, (_, i) => i),
      null,
      null,
    ]);
    const tooMany = [...eventDigests, nativeDigest('one more')].map(encodeHex);
    expect(
      (await post('/proofs/membership/bulk', { eventDigests: tooMany })).statusCode,
    ).toBeGreaterThanOrEqual(400);
    expect((await post('/proofs/membership/bulk', { eventDigests: [] })).statusCode).toBe(400);
  });
});

// Payloads need the read scope on every route that returns them. Digests and proofs do not.
describe('access to payloads', () => {
  const SECRET = 'diagnosis of alice';
  const keys = (['append', 'read', 'admin'] as const).map((name) => ({
    name,
    digest: nativeDigest(name),
    scopes: [name],
  }));
  let access: Access;
  let api: TestApi;
  let url: string;

  const clientWith = (apiKey: string | undefined) =>
    createClient({
      endpoints: [url],
      apiKey,
      trust: api.node.identity.signer.vkey,
      transport: injectTransport(api.app),
      discover: false,
      sendPayloads: true,
    });

  beforeAll(async () => {
    access = { keys };
    api = await openTestApi({ api: { access: () => access } });
    url = await api.app.listen({ host: '127.0.0.1', port: 0 });
    // An append-only key can still prove its own append.
    expect(await clientWith('append').add(SECRET, { labels: ['user:alice'] })).toMatchObject({
      verified: true,
    });
  });
  beforeEach(() => {
    access = { keys };
  });
  afterAll(() => api.close());

  /** The response of every route that can return the payload of version 0. */
  async function responses(apiKey?: string): Promise<readonly string[]> {
    const headers = apiKey === undefined ? {} : { 'api-key': apiKey };
    const injected = await Promise.all([
      api.app.inject({ url: '/events', headers }),
      api.app.inject({ url: '/events/0', headers }),
      api.app.inject({ method: 'POST', url: '/proofs/label', headers, body: { label: 'user:alice' } }),
    ]);
    return injected.map(({ body }) => body);
  }

  it.each([
    [undefined, 'unauthorized'],
    ['unknown', 'unauthorized'],
    ['append', 'forbidden'],
  ])('returns proofs but no payload for the key %s', async (apiKey, code) => {
    for (const body of await responses(apiKey)) expect(body).not.toContain(SECRET);
    const client = clientWith(apiKey);
    expect(await client.membership({ payload: SECRET })).toMatchObject({ exists: true, verified: true });
    await expect(client.event(0)).rejects.toMatchObject({ code });
    for (const items of [
      client.list(),
      client.findByLabel('user:alice'),
      client.search('', { from: 0 }).follow(),
      client.search('').save(),
    ])
      await expect(items[Symbol.asyncIterator]().next()).rejects.toMatchObject({ code });
  });

  it.each(['read', 'admin'])('returns payloads for the scope %s', async (apiKey) => {
    for (const body of await responses(apiKey)) expect(body).toContain(SECRET);
  });

  it('returns payloads without a key if the node has no keys', async () => {
    access = { keys: [] };
    for (const body of await responses()) expect(body).toContain(SECRET);
  });

  it('lets an append-only key verify its receipts where all reads need a key', () =>
    withApi({ api: { access: () => ({ keys, readsNeedKey: true }) } }, async (own) => {
      const client = clientOf(own, { apiKey: 'append', writer: 'append' });
      for (const tenant of [undefined, 'acme', undefined])
        expect(await client.add(SECRET, omitUndefined({ labels: ['user:alice'], tenant }))).toMatchObject({
          verified: true,
        });
      const headers = { 'api-key': 'append' };
      for (const body of [{}, { kind: 1 }, { chains: [{ kind: 7 }, { label: 'user:alice' }] }])
        expect(
          (await own.app.inject({ method: 'POST', url: '/proofs/label', headers, body })).statusCode,
        ).toBe(403);
      expect((await own.app.inject({ url: '/events/0', headers })).statusCode).toBe(403);
    }));

  it('accepts named tenants only with a key, and then needs one for private reads in any configuration', () =>
    withApi({ api: { access: () => ({ keys: [] }) } }, async ({ app, node }) => {
      const status = async (url: string, body?: object) =>
        (await app.inject(body ? { method: 'POST', url, body } : url)).statusCode;
      expect(await status('/events', { event: 'a' })).toBe(201);
      expect(await status('/events', { event: 'a', tenant: 'acme' })).toBe(401);
      expect(await status('/events/bulk', { events: [{ event: 'a', tenant: 'acme' }] })).toBe(401);
      expect(await status('/retention', { hold: true, tenant: 'acme' })).toBe(401);
      expect(await status('/erasures', { ranges: [[0, 0]], reason: 'r', tenant: 'acme' })).toBe(401);
      expect(await status('/events/0')).toBe(200);
      await node.writer.add({ key: undefined, eventDigests: nativeDigest('b'), tenants: ['acme'] });
      expect(await status('/events/1')).toBe(401);
      expect(await status('/keys', { name: 'intruder', scopes: ['admin'] })).toBe(401);
      expect(await status('/retention', { lifetimeMs: 1_000 })).toBe(401);
      expect(await status('/erasures', { ranges: [[0, 0]], reason: 'r' })).toBe(401);
      expect(await status('/events?detail=headers')).toBe(401);
      expect(await status('/proofs/label', { kind: 7 })).toBe(401);
      expect(await status('/events/1?detail=entries')).toBe(401);
    }));
});
