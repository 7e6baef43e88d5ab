// Tries every kind of route with every kind of key.
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type InjectOptions } from 'fastify';
import pino from 'pino';
import { administrators, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { codeOf } from '../../../testutils/fixtures/error-code.ts';
import { withTempDir } from '../../../testutils/fixtures/temp.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { API_KEY, withTestServer } from '../../../testutils/fixtures/test-server.ts';
import { QedError } from '../../core/base/errors.ts';
import { AuthFailures } from './auth-failures.ts';
import { isGuessable, readApiKeys, singleKey, type Access } from './auth.ts';
import { createApp } from './create-server.ts';

const sha256 = (key: string): string => createHash('sha256').update(key).digest('hex');

const keys = {
  append: 'an append key that is long',
  read: 'a read key that is long too',
  both: 'a key for both of these two',
  admin: 'the key of the administrator',
};
const file = [
  '# the keys of this test',
  `appender append ${sha256(keys.append)}`,
  `  reader   read   ${sha256(keys.read)}  `,
  '',
  `both append,read ${sha256(keys.both)}`,
  `admin admin ${sha256(keys.admin)}`,
].join('\n');

const readFile = (text: string) =>
  withTempDir((path) => {
    writeFileSync(join(path, 'keys'), text);
    return Promise.resolve(readApiKeys(join(path, 'keys')));
  });

describe('authorization', () => {
  const requests: Record<'append' | 'read' | 'verify' | 'private' | 'admin' | 'anyone', InjectOptions[]> = {
    append: ['/events', '/events/bulk', '/events/bulk/digests', '/add'].map((url) => ({
      method: 'POST',
      url,
    })),
    read: [
      { method: 'POST', url: '/proofs/membership' },
      { url: '/events/0?detail=entries' },
      { url: '/tile/0/000.p/1' },
    ],
    verify: [
      { method: 'POST', url: '/proofs/incremental' },
      ...['/snapshots/latest', '/snapshots/0', '/checkpoint'].map((url) => ({
        url,
      })),
    ],
    private: [
      { url: '/events/0' },
      { url: '/events?detail=headers' },
      { method: 'POST', url: '/proofs/label', body: { label: 'a', limit: 0 } },
    ],
    admin: ['/erasures', '/retention'].map((url) => ({ method: 'POST', url })),
    anyone: ['/info', '/info/shards', '/healthcheck', '/openapi.json', '/nothing'].map((url) => ({
      url,
    })),
  };
  const all = ['append', 'read', 'both', 'admin'] as const;
  const rows: {
    needs: keyof typeof requests;
    readsNeedKey: boolean;
    none: number;
    wrong: number;
    allowed: readonly string[];
  }[] = [
    { needs: 'append', readsNeedKey: false, none: 401, wrong: 401, allowed: ['append', 'both', 'admin'] },
    { needs: 'append', readsNeedKey: true, none: 401, wrong: 401, allowed: ['append', 'both', 'admin'] },
    { needs: 'read', readsNeedKey: false, none: 0, wrong: 0, allowed: all },
    { needs: 'read', readsNeedKey: true, none: 401, wrong: 401, allowed: ['read', 'both', 'admin'] },
    { needs: 'verify', readsNeedKey: false, none: 0, wrong: 0, allowed: all },
    { needs: 'verify', readsNeedKey: true, none: 401, wrong: 401, allowed: all },
    { needs: 'private', readsNeedKey: false, none: 401, wrong: 401, allowed: ['read', 'both', 'admin'] },
    { needs: 'admin', readsNeedKey: false, none: 401, wrong: 401, allowed: ['admin'] },
    { needs: 'anyone', readsNeedKey: true, none: 0, wrong: 0, allowed: all },
  ];
  let access: Access = { keys: [] };
  let shared: TestApi;
  beforeAll(async () => {
    shared = await openTestApi({ api: { access: () => access, limits: { authFailuresMax: Infinity } } });
  });
  afterAll(() => shared.close());

  for (const { needs, readsNeedKey, none, wrong, allowed } of rows) {
    it(`${needs}, ${readsNeedKey ? 'reads need a key' : 'reads are open'}`, async () => {
      access = { keys: await readFile(file), readsNeedKey };
      /** The status if access is denied, else 0. */
      const rejected = async (request: InjectOptions, headers: Record<string, string>): Promise<number> => {
        const { statusCode } = await shared.app.inject({ ...request, headers });
        return statusCode === 401 || statusCode === 403 ? statusCode : 0;
      };
      for (const request of requests[needs]) {
        expect([request, await rejected(request, {})]).toEqual([request, none]);
        expect(await rejected(request, { 'api-key': 'wrong' })).toBe(wrong);
        expect(await rejected(request, { authorization: `Basic ${keys.admin}` })).toBe(none);
        for (const name of all) {
          const expected = allowed.includes(name) ? 0 : 403;
          expect([request, name, await rejected(request, { 'api-key': keys[name] })]).toEqual([
            request,
            name,
            expected,
          ]);
        }
      }
    });
  }

  it('accepts a bearer token and sets WWW-Authenticate', async () => {
    const key = 'abcdefghijklmnopqrstuvwxyz';
    const api = await openTestApi({
      api: { access: () => ({ keys: [singleKey(key)] }) },
    });
    const request: InjectOptions = { method: 'POST', url: '/events', payload: { event: 'x' } };
    const bearer = await api.app.inject({ ...request, headers: { authorization: `bearer ${key}` } });
    expect(bearer.statusCode).toBe(201);
    const none = await api.app.inject(request);
    expect(none.headers['www-authenticate']).toBe('Bearer');
    expect(none.json()).toMatchObject({ code: 'unauthorized' });
    await api.close();
  });

  it('rejects a route without a declared scope', async () => {
    const { app, metrics, close } = await openTestApi();
    const bare = await createApp({
      access: () => ({ keys: [singleKey('k')] }),
      metrics,
      logger: app.log,
    });
    expect(() => bare.get('/forgotten', () => 'x')).toThrow('declares no scope');
    await bare.close();
    await close();
  });
});

it('rejects before reading the body', async () => {
  const api = await openTestApi({ api: { access: () => ({ keys: [singleKey('k')] }) } });
  const response = await api.app.inject({
    method: 'POST',
    url: '/events/bulk',
    payload: 'x'.repeat(9_000_000),
  });
  expect(response.statusCode).toBe(401);
  await api.close();
});

describe('API key file', () => {
  it('parses names, scopes and digests', async () => {
    const read = await readFile(file);
    expect(read.map(({ name, scopes }) => [name, scopes])).toEqual([
      ['local:appender', ['append']],
      ['local:reader', ['read']],
      ['local:both', ['append', 'read']],
      ['local:admin', ['admin']],
    ]);
  });

  const digest = sha256('x');
  const bad = [
    'name',
    `a@gateway:1 append ${digest}`,
    `default append ${digest}`,
    'name append',
    `name ${digest}`,
    `name append ${digest} more`,
    `name write ${digest}`,
    `name append, ${digest}`,
    `name application,admin ${digest}`,
    `name append ${digest.toUpperCase().replace(/\d/g, 'A')}`,
    `name append ${digest.slice(1)}`,
    `a read ${digest}\na append ${digest}`,
  ];
  for (const text of bad) {
    it(`rejects ${JSON.stringify(text.slice(0, 40))}`, () =>
      expect(readFile(text)).rejects.toMatchObject({ code: 'option-malformed' }));
  }

  it('rejects a missing file', () => {
    expect(codeOf(() => readApiKeys('/nowhere/keys'))).toBe('key-file-failed');
  });
});

it('detects guessable keys', () => {
  for (const key of ['my-key', 'a'.repeat(40), 'short but varied 12']) expect(isGuessable(key)).toBe(true);
  for (const key of [sha256('x'), '0123456789abcdef0123456789ABCDEF']) expect(isGuessable(key)).toBe(false);
});

describe('failed authentication', () => {
  function recordLog() {
    const lines: { addresses?: object }[] = [];
    return {
      lines,
      logger: pino({ level: 'warn' }, { write: (line) => lines.push(JSON.parse(line) as object) }),
    };
  }

  it('logs and throttles wrong keys by default, but not a valid key at the same address', async () => {
    const { lines, logger } = recordLog();
    await withApi({ api: { access: administrators('root'), logger } }, async ({ app }) => {
      const send = (key: string, url = '/events', remoteAddress = '192.0.2.1') =>
        app.inject({ method: 'POST', url, body: { event: 'a' }, headers: { 'api-key': key }, remoteAddress });
      for (let i = 0; i < 100; i++) expect((await send(`guess${i}`)).statusCode).toBe(401);
      for (const url of ['/events', '/v1/logs']) {
        const { statusCode, headers } = await send('guess', url);
        expect(statusCode).toBe(429);
        expect(Number(headers['retry-after'])).toBeGreaterThan(1);
      }
      expect((await send('root')).statusCode).toBe(201);
      expect((await send('guess', '/events', '192.0.2.2')).statusCode).toBe(401);
    });
    expect(lines).toMatchObject([
      { address: '192.0.2.1' },
      { failures: 103, throttled: 2, addresses: { '192.0.2.1': 102, '192.0.2.2': 1 } },
    ]);
    expect(JSON.stringify(lines)).not.toContain('guess');
  });

  it('bounds the addresses that it counts and logs, and forgets them after the summary', () => {
    const { lines, logger } = recordLog();
    const failures = new AuthFailures(logger, 1);
    const error = new QedError('unauthorized', 'invalid API key');
    for (let i = 0; i < 5_000; i++) failures.record(`2001:db8::${i}`, error);
    failures.flush();
    expect(lines).toMatchObject([{}, { failures: 5_000, addresses: { 'other addresses': 4_000 } }]);
    expect(Object.keys(lines[1]!.addresses!)).toHaveLength(10);
    expect(failures.record('2001:db8::0', error)).toBe(error);
    failures.flush();
  });
});

describe('the request log', () => {
  async function logOf(logsRequests: boolean) {
    const lines: { msg: string }[] = [];
    const ids: (string | null)[] = [];
    const logger = pino(
      { level: 'error' },
      { write: (line) => lines.push(JSON.parse(line) as { msg: string }) },
    );
    await withTestServer(
      async ({ url }) => {
        for (const [path, key] of [
          ['/events', API_KEY],
          ['/keys/secret/revoke?q=secret', 'secret'],
          ['/secret', 'secret'],
        ] as const) {
          const headers = { 'api-key': key, 'content-type': 'application/json', 'x-request-id': 'secret' };
          const response = await fetch(url + path, { method: 'POST', headers, body: '{"event":"secret"}' });
          await response.text();
          ids.push(response.headers.get('x-request-id'));
        }
      },
      { logger, logsRequests },
    );
    return { ids, lines: lines.filter(({ msg }) => msg === 'request') };
  }

  it('logs who called which route, and nothing that the client chose', async () => {
    const { ids, lines } = await logOf(true);
    expect(new Set(ids).size).toBe(3);
    expect(lines).toMatchObject([
      { requestId: ids[0], credential: 'local:default', address: '127.0.0.1', route: '/events', status: 201 },
      { requestId: ids[1], credential: null, method: 'POST', route: '/keys/:name/revoke', status: 401 },
      { requestId: ids[2], route: null, status: 404 },
    ]);
    expect(JSON.stringify(lines)).not.toMatch(RegExp(`secret|${API_KEY}`));
  });

  it('logs no request by default', async () => expect((await logOf(false)).lines).toEqual([]));

  it('names an expired, rotated or revoked key, so that its remaining users can be found', () => {
    const lines: { status?: number; credential?: string }[] = [];
    const logger = pino({}, { write: (line) => lines.push(JSON.parse(line) as object) });
    let now = Date.now();
    const options = { now: () => now, api: { access: administrators('root'), logger, logsRequests: true } };
    return withApi(options, async (api) => {
      const names = ['expired', 'rotated', 'revoked'];
      const keys: string[] = [];
      for (const name of names) {
        const created = await postAs(api, 'root', '/keys', {
          name,
          scopes: ['append'],
          expiresAt: now + 1_000,
        });
        keys.push(created.json<{ key: string }>().key);
      }
      await postAs(api, 'root', '/keys/rotated/rotate', {});
      await postAs(api, 'root', '/keys/revoked/revoke', {});
      now += 1_000;
      for (const key of keys) await postAs(api, key, '/events', { event: 'a' });
      await new Promise(setImmediate);
      expect(lines.filter(({ status }) => status === 401).map(({ credential }) => credential)).toEqual(names);
    });
  });
});

// Cross-origin access: allowed origins may read, and none may append.
describe('cross-origin requests', () => {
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
      for (const request of [
        ...queries,
        preflight('GET', '/info'),
        preflight('POST', '/proofs/membership'),
      ]) {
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
        for (const host of [
          'localhost.example.org',
          '127.0.0.1.example.org',
          '127.0.0.1@x',
          '10.0.0.1',
          'x:y',
        ])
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
});
