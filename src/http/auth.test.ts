// Tries every kind of route with every kind of key.
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type InjectOptions } from 'fastify';
import { codeOf } from '../../testutils/fixtures/error-code.ts';
import { withTempDir } from '../../testutils/fixtures/temp.ts';
import { openTestApi } from '../../testutils/fixtures/test-node.ts';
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
  for (const { needs, readsNeedKey, none, wrong, allowed } of rows) {
    it(`${needs}, ${readsNeedKey ? 'reads need a key' : 'reads are open'}`, async () => {
      const access: Access = { keys: await readFile(file), readsNeedKey };
      const api = await openTestApi({ api: { access: () => access } });
      /** The status if access is denied, else 0. */
      const rejected = async (request: InjectOptions, headers: Record<string, string>): Promise<number> => {
        const { statusCode } = await api.app.inject({ ...request, headers });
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
      await api.close();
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
