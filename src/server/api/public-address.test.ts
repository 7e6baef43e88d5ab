// The node's part of the public address. testutils/e2e/production tests it with the real proxy.
import { gunzipSync } from 'node:zlib';
import { postAs } from '../../../testutils/fixtures/api-client.ts';
import { silent } from '../../../testutils/fixtures/silent-logger.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { nativeDigest } from '../../core/crypto/hash-node.ts';
import { parseKeyLine, singleKey } from '../http-toolkit/auth.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { createApp, type HttpLimits } from '../http-toolkit/create-server.ts';

const STRANGER = { 'qed-public-client': '203.0.113.1' };
const CUSTOMER = { 'qed-public-client': '203.0.113.2' };

let api: TestApi;
afterEach(() => api.close());

async function open(limits: Partial<HttpLimits> = {}): Promise<void> {
  const keys = [
    singleKey('root'),
    parseKeyLine(['shop', 'application', encodeHex(nativeDigest('shop'))], ''),
  ];
  api = await openTestApi({ api: { access: () => ({ keys }), limits } });
  for (const event of ['a', 'b']) await postAs(api, 'root', '/events', { event });
}

async function statusOf(url: string, headers: Record<string, string>, remoteAddress = '127.0.0.1') {
  return (await api.app.inject({ url, headers, remoteAddress })).statusCode;
}

it('requires a valid credential for what is open on the private address', async () => {
  await open();
  for (const url of ['/snapshots', '/snapshots/1', '/events', '/checkpoint']) {
    const senders = [{}, STRANGER, { ...STRANGER, 'api-key': 'bogus' }, { ...STRANGER, 'api-key': 'root' }];
    const [direct, ...refusals] = await Promise.all(senders.map((one) => statusOf(url, one)));
    expect([url, direct === 401, refusals]).toEqual([url, false, [401, 401, 403]]);
  }
  expect(await statusOf('/snapshots', { 'qed-public-client': '' }, '203.0.113.9')).toBe(401);
  const refused = await api.app.inject({ url: '/snapshots', headers: { ...STRANGER, 'api-key': 'bogus' } });
  expect(refused.json()).toMatchObject({ message: 'invalid API key' });
});

it('accepts the secret of a service that has no other credential', async () => {
  const access = () => ({ keys: [singleKey('secret')], keyHint: 'Pass the secret.', readsNeedKey: true });
  await open();
  const app = await createApp({ access, logger: silent });
  app.get('/state', { config: { scope: 'admin' } }, () => ({}));
  const status = async (key: string) =>
    (await app.inject({ url: '/state', headers: { ...CUSTOMER, 'api-key': key } })).statusCode;
  expect([await status('secret'), await status('bogus')]).toEqual([200, 401]);
  for (const headers of [CUSTOMER, { ...CUSTOMER, 'api-key': 'bogus' }])
    expect((await app.inject({ url: '/state', headers })).json()).toMatchObject({ hint: 'Pass the secret.' });
  await app.close();
});

it('requires the secret of such a service for a read that is open on its private address', async () => {
  const access = () => ({ keys: [singleKey('secret')], keyHint: 'Pass the secret.', readsNeedKey: false });
  await open();
  const app = await createApp({ access, logger: silent });
  app.get('/state', { config: { scope: 'read' } }, () => ({}));
  const status = async (headers: Record<string, string>) =>
    (await app.inject({ url: '/state', headers })).statusCode;
  expect([await status({}), await status(STRANGER)]).toEqual([200, 401]);
  await app.close();
});

it('lets anyone compare a file with the log, and describes the log but not the node', async () => {
  await open();
  for (const url of ['/snapshots/0', '/snapshots/latest?stale=true'])
    expect(await statusOf(url, STRANGER)).toBe(200);
  const proof = { url: '/proofs/incremental', headers: STRANGER, payload: { start: 0, end: 1 } };
  expect((await api.app.inject({ method: 'POST', ...proof })).statusCode).toBe(200);
  const info = (await api.app.inject({ url: '/info', headers: STRANGER })).json<object>();
  expect(Object.keys(info)).toEqual(['origin', 'vkey', 'version', 'embedOrigins']);
});

it("does not count a stranger's failed authentications against others", async () => {
  await open({ authFailuresMax: 1 });
  const statuses = [];
  for (const sender of [STRANGER, STRANGER, CUSTOMER, {}])
    statuses.push(await statusOf('/snapshots/1', { ...sender, 'api-key': 'expired' }));
  expect(statuses).toEqual([401, 429, 401, 200]);
  expect(await statusOf('/search', { 'api-key': 'expired' })).toBe(401);
  expect(await statusOf('/snapshots/1', { ...STRANGER, 'api-key': 'shop' })).toBe(200);
});

it('compresses a large response to a customer who accepts that, and no other', async () => {
  await open();
  await postAs(api, 'root', '/events', { event: 'c'.repeat(5_000) });
  const sender = { ...CUSTOMER, 'api-key': 'shop', 'accept-encoding': 'gzip, zstd' };
  const plain = await api.app.inject({
    url: '/search',
    headers: { ...sender, 'accept-encoding': 'gzip;q=0' },
  });
  const { headers, rawPayload } = await api.app.inject({ url: '/search', headers: sender });
  const length = String(rawPayload.length);
  expect(headers).toMatchObject({
    'content-encoding': 'gzip',
    'content-length': length,
    vary: 'accept-encoding',
  });
  expect(String(gunzipSync(rawPayload))).toBe(plain.body);
  for (const request of [
    { url: '/search', headers: { 'api-key': 'shop', 'accept-encoding': 'gzip' } },
    { url: '/search', headers: sender, method: 'HEAD' as const },
    { url: '/info', headers: sender },
  ])
    expect((await api.app.inject(request)).headers).not.toHaveProperty('content-encoding');
});

describe('--rate-limit', () => {
  const exhaust = (send: () => Promise<number>) =>
    until('the limit is reached', async () =>
      (await Promise.all(Array.from({ length: 20 }, send))).includes(429),
    );

  it.each(['127.0.0.1', '::1', '::ffff:172.18.0.3'])(
    'tells apart the clients of a proxy at %s',
    async (proxy) => {
      await open({ rateMax: 5 });
      await exhaust(() => statusOf('/info', STRANGER, proxy));
      for (const sender of [CUSTOMER, { 'api-key': 'root' }])
        expect(await statusOf('/info', sender, proxy)).toBe(200);
    },
  );

  it("does not count an application's requests against the services on the proxy's machine", async () => {
    await open({ rateMax: 5 });
    await exhaust(() => statusOf('/search', { ...CUSTOMER, 'api-key': 'shop' }));
    expect(await statusOf('/search', { 'api-key': 'root' })).toBe(200);
  });

  it.each([
    ['from the internet', '203.0.113.9', {}, (n: number) => `2001:${n}::1`],
    ['with an API key', '127.0.0.1', { 'api-key': 'root' }, (n: number) => `2001:${n}::1`],
    ['within one IPv6 network', '127.0.0.1', {}, (n: number) => `2001:db8::${n}`],
    ['that are malformed', '127.0.0.1', {}, (n: number) => `client ${n}`],
  ])('is not evaded by changing addresses %s', async (_name, peer, key, addressOf) => {
    await open({ rateMax: 5 });
    const send = (_: unknown, n: number) =>
      statusOf('/info', { ...key, 'qed-public-client': addressOf(n) }, peer);
    expect(await Promise.all(Array.from({ length: 50 }, send))).toContain(429);
  });
});
