// Cross-origin access: allowed origins may read, and none may append.
import { type InjectOptions } from 'fastify';
import { openTestApi, type TestApi } from '../../testutils/fixtures/test-node.ts';
import { singleKey } from './auth.ts';

const PAGE = 'https://example.org';
const OUTSIDER = 'https://example.com';
const MINE = ['https://example.org', 'http://localhost:3000'];

type Result = Awaited<ReturnType<TestApi['app']['inject']>>;

async function withApi(
  api: NonNullable<Parameters<typeof openTestApi>[0]>['api'],
  work: (send: (request: InjectOptions, origin?: string) => Promise<Result>) => Promise<void>,
): Promise<void> {
  const opened = await openTestApi({ api: api ?? {} });
  try {
    await work((request, origin) => {
      const headers = { ...request.headers, ...(origin === undefined ? {} : { origin }) };
      return opened.app.inject({ ...request, headers });
    });
  } finally {
    await opened.close();
  }
}

const post = (url: string, type = 'application/json') => ({
  method: 'POST' as const,
  url,
  headers: { 'content-type': type },
  payload: '{"event":"x"}',
});
const preflight = (method: string, url: string): InjectOptions => ({
  method: 'OPTIONS',
  url,
  headers: { 'access-control-request-method': method, 'access-control-request-headers': 'content-type' },
});
const allowed = ({ headers }: Result): unknown => headers['access-control-allow-origin'];

const queries: (InjectOptions & { url: string })[] = [
  { url: '/info' },
  { url: '/snapshots/latest' },
  { url: '/tile/0/000' },
  { url: '/nothing' },
  post('/proofs/membership'),
  post('/search'),
  post('/search/stats'),
  post('/proofs/incremental?stale=true'),
];
const additions = ['/events', '/events/bulk', '/events/bulk/digests', '/add'];

it('denies cross-origin access by default', () =>
  withApi({}, async (send) => {
    for (const request of [...queries, preflight('GET', '/info'), preflight('POST', '/proofs/membership')]) {
      const response = await send(request, PAGE);
      expect(Object.keys(response.headers).filter((name) => name.startsWith('access-control'))).toEqual([]);
    }
  }));

it('allows reads from listed origins, including error responses', () =>
  withApi({ corsOrigins: MINE }, async (send) => {
    for (const request of queries) {
      expect(allowed(await send(request, PAGE))).toBe(PAGE);
      expect(allowed(await send(request, OUTSIDER))).toBeUndefined();
      expect((await send(request)).headers).toMatchObject({ vary: 'origin' });
      const requested = await send(preflight(request.method ?? 'GET', request.url), MINE[1]);
      expect(requested.statusCode).toBe(204);
      expect(requested.headers).toMatchObject({
        'access-control-allow-origin': MINE[1],
        'access-control-allow-headers': expect.stringContaining('content-type') as string,
        'access-control-allow-methods': expect.stringContaining('POST') as string,
      });
    }
  }));

it('allows reads with a key if one is required', () =>
  withApi(
    { corsOrigins: MINE, access: () => ({ keys: [singleKey('key')], readsNeedKey: true }) },
    async (send) => {
      const requested = await send(preflight('POST', '/proofs/membership'), PAGE);
      expect(requested.headers['access-control-allow-headers']).toMatch('api-key');
      const rejected = await send(post('/proofs/membership'), PAGE);
      expect([rejected.statusCode, allowed(rejected)]).toEqual([401, PAGE]);
    },
  ));

it('allows reads from any origin with a wildcard', () =>
  withApi({ corsOrigins: ['*'] }, async (send) => {
    const response = await send({ url: '/info' }, OUTSIDER);
    expect(allowed(response)).toBe('*');
    expect(response.headers.vary).toBeUndefined();
  }));

it.each([[undefined], [MINE], [['*']]])('rejects cross-origin appends with origins %j', (corsOrigins) =>
  withApi({ corsOrigins }, async (send) => {
    for (const url of additions) {
      expect(allowed(await send(preflight('POST', url), PAGE))).toBeUndefined();
      // A request that needs no preflight.
      const blind = await send(post(url, 'text/plain'), PAGE);
      expect([url, blind.statusCode, blind.json<{ code: string }>().code]).toEqual([url, 403, 'forbidden']);
    }
    expect((await send({ url: '/snapshots/latest' })).statusCode).toBe(404);
    // Same-origin pages and clients without an Origin header may write.
    expect(
      (
        await send(
          { ...post('/events'), headers: { ...post('/events').headers, host: 'localhost:1' } },
          'http://localhost:1',
        )
      ).statusCode,
    ).toBe(201);
    expect((await send(post('/events'))).statusCode).toBe(201);
  }),
);

describe('DNS rebinding', () => {
  const names = { host: 'rebound.example.org:8800', origin: 'http://rebound.example.org:8800' };
  const requests: (InjectOptions & { url: string })[] = [...queries, ...additions.map((url) => post(url))];
  const withNames = (request: InjectOptions, host: string): InjectOptions => ({
    ...request,
    headers: { ...request.headers, host },
  });

  it('rejects an unknown host on a node without keys', () =>
    withApi({}, async (send) => {
      for (const request of requests) {
        const response = await send(withNames(request, names.host), names.origin);
        expect([request.url, response.statusCode, response.json<{ code: string }>().code]).toEqual([
          request.url,
          421,
          'host-unknown',
        ]);
      }
      for (const host of ['localhost', 'LocalHost:8800', '127.0.0.1:1', '127.1.2.3', '[::1]:8800'])
        expect((await send(withNames({ url: '/info' }, host))).statusCode).toBe(200);
      for (const host of ['localhost.example.org', '127.0.0.1.example.org', '127.0.0.1@x', '10.0.0.1', 'x:y'])
        expect((await send(withNames({ url: '/info' }, host))).statusCode).toBe(421);
    }));

  it('accepts an allowed host', async () => {
    for (const api of [{ allowedHosts: ['rebound.example.org'] }, { allowedHosts: ['*'] }])
      await withApi(api, async (send) => {
        expect((await send(withNames({ url: '/info' }, names.host), names.origin)).statusCode).toBe(200);
      });
  });

  it('requires a key for open reads from an unknown host', () =>
    withApi({ access: () => ({ keys: [singleKey('key')] }) }, async (send) => {
      for (const url of ['/events/0', '/snapshots/latest', '/tile/0/000']) {
        const requested = withNames({ url }, names.host);
        expect((await send(requested, names.origin)).statusCode).toBe(421);
        const withKey = { ...requested, headers: { ...requested.headers, 'api-key': 'key' } };
        expect((await send(withKey, names.origin)).statusCode).toBe(404);
      }
      expect((await send(withNames({ url: '/healthcheck' }, names.host))).statusCode).not.toBe(421);
    }));
});
