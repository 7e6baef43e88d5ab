// Payloads need the read scope on every route that returns them. Digests and proofs do not.
import { omitUndefined } from '../base/options.ts';
import { createClient } from '../client/client.ts';
import { nativeDigest } from '../crypto/hash-node.ts';
import { type Access } from '../http/auth.ts';
import { injectTransport } from '../../testutils/fakes/inject-transport.ts';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { clientOf, withApi } from '../../testutils/fixtures/api-client.ts';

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
    sendEvents: true,
  });

beforeAll(async () => {
  access = { keys };
  api = await openTestApi({ storeEvents: true, api: { access: () => access } });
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
  expect(await client.membership({ event: SECRET })).toMatchObject({ exists: true, verified: true });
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

it('returns payloads without a key if they are public, or if the node has no keys', async () => {
  for (access of [{ keys, publicPayloads: true }, { keys: [] }])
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
      expect((await own.app.inject({ method: 'POST', url: '/proofs/label', headers, body })).statusCode).toBe(
        403,
      );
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
