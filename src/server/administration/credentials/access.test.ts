import { PassThrough } from 'node:stream';
import { administrators, clientOf, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { createKey } from '../../../../testutils/fixtures/logged-keys.ts';
import { startLongPoll } from '../../../../testutils/fixtures/long-poll.ts';
import { isReady, joining, OPERATOR_KEY, withTestCluster } from '../../../../testutils/fixtures/servers.ts';
import { type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { until } from '../../../../testutils/fixtures/wait-until.ts';
import { decodeUtf8, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { writeState } from '../../runtime/startup/directory-state.ts';
import { credentialEvent, EXPIRES_AT_MAX } from '../../../core/protocol/system-events/credential.ts';
import { type Server } from '../../api/server.ts';
import { registerExpiryMetric } from './expiry.ts';
import { logChange } from './service.ts';

const access = administrators('root');
const guarded = { api: { access } };
const UNKNOWN = `qed_${'A'.repeat(43)}`;

async function status(api: TestApi, key: string, url = '/whoami', body?: object): Promise<number> {
  const response = body ? postAs(api, key, url, body) : api.app.inject({ url, headers: { 'api-key': key } });
  return (await response).statusCode;
}

it('proves no absence for a bound credential that is unusable', () =>
  withApi({ api: { access: () => ({ ...access(), publicProofs: true }) } }, async (api) => {
    const bound = await createKey(api, 'app', ['read'], 'acme');
    const unbound = await createKey(api, 'all', ['read']);
    const { token } = (await postAs(api, bound, '/tokens', {})).json<{ token: string }>();
    const quoted = `"${bound}"`;
    await expect(clientOf(api, { apiKey: quoted }).membership('a')).rejects.toThrow('invalid API key');
    for (const name of ['app', 'all']) await postAs(api, 'root', `/keys/${name}/revoke`, {});
    for (const apiKey of [bound, token]) {
      const eventDigest = '0'.repeat(64);
      expect(await status(api, apiKey, '/proofs/membership', { eventDigest })).toBe(401);
      expect(await status(api, apiKey, '/proofs/membership/bulk', { eventDigests: [eventDigest] })).toBe(401);
      // The client does not depend on the node, or on a proxy that forwards its headers.
      const client = clientOf(api, { apiKey });
      await expect(client.membership('a')).rejects.toThrow('suffix is missing');
      await expect(client.memberships(['a'])).rejects.toThrow('suffix is missing');
    }
    expect(await clientOf(api, { apiKey: unbound }).membership('a')).toMatchObject({ exists: false });
  }));

it('creates, rotates and revokes a key, and never reuses its name', () =>
  withApi(guarded, async (api) => {
    const first = await createKey(api, 'app', ['read'], 'acme');
    expect(await status(api, `${first}~suffix`)).toBe(200);
    const { key } = (await postAs(api, 'root', '/keys/app/rotate', {})).json<{ key: string }>();
    expect([await status(api, first), await status(api, key)]).toEqual([401, 200]);
    expect(await status(api, 'root', '/keys/typo/revoke', {})).toBe(404);
    expect(await status(api, 'root', '/keys/app/revoke', {})).toBe(200);
    expect(await status(api, key)).toBe(401);
    const reused = await postAs(api, 'root', '/keys', { name: 'app', scopes: ['read'] });
    expect([reused.statusCode, reused.json()]).toMatchObject([409, { message: 'the key name app is taken' }]);
    expect(await status(api, 'root', '/keys', { name: '..', scopes: ['read'] })).toBe(400);
    expect(await status(api, 'root', '/keys', { name: 'b', scopes: ['admin'], tenant: 'acme' })).toBe(400);
    expect((await api.app.inject({ url: '/keys', headers: { 'api-key': 'root' } })).json()).toEqual({
      keys: [{ name: 'app', scopes: ['read'], tenant: 'acme', status: 'revoked', expiresAt: null }],
    });
  }));

it.each([
  ['/events', '{"event":"a"}'],
  ['/proofs/label', '{}'],
  ['/tokens', '{}'],
])('rejects a request to %s whose body arrives after the revocation', (url, json) =>
  withApi(guarded, async (api) => {
    const key = await createKey(api, 'app', ['append', 'read'], 'acme');
    const payload = new PassThrough();
    const headers = { 'api-key': key, 'content-type': 'application/json' };
    const response = Promise.resolve(api.app.inject({ method: 'POST', url, payload, headers }));
    await until('the node waits for the body', () => payload.listenerCount('readable') > 0);
    const admittedAt = performance.now();
    expect(await status(api, 'root', '/keys/app/revoke', {})).toBe(200);
    await until('the request is slow', () => performance.now() - admittedAt > 100);
    payload.end(json);
    expect((await response).statusCode).toBe(401);
  }),
);

it('accepts the key as a basic password, except for cross-origin writes', () =>
  withApi(guarded, async (api) => {
    const authorization = `Basic ${btoa(`any:${await createKey(api, 'app', ['append'])}`)}`;
    const add = (more = {}) =>
      api.app.inject({ method: 'POST', url: '/add', body: 'a', headers: { authorization, ...more } });
    expect((await add()).statusCode).toBe(200);
    expect((await add({ origin: 'https://example.org' })).statusCode).toBe(403);
  }));

it('keeps an admin key in a log without local keys', () =>
  withApi({}, async (api) => {
    expect(await status(api, '', '/keys', { name: 'app', scopes: ['read'] })).toBe(400);
    const key = await createKey(api, 'first', ['admin']);
    expect(await status(api, '', '/events', { event: 'a' })).toBe(401);
    expect(await status(api, key, '/keys/first/revoke', {})).toBe(400);
    expect(await status(api, key, '/keys', { name: 'second', scopes: ['admin'] })).toBe(201);
    expect(await status(api, key, '/keys/first/revoke', {})).toBe(200);
  }));

it('catches up before rejecting an unknown key, and before an admin action', () =>
  withApi(guarded, async (api) => {
    function lagBy(change: Parameters<typeof logChange>[1]): void {
      let applied: Promise<unknown> | undefined;
      Object.assign(api.node.reader, { linearize: () => (applied ??= logChange(api.node, change, '')) });
    }
    expect(await status(api, UNKNOWN)).toBe(401);
    lagBy({ action: 'create', name: 'new', scopes: ['admin'], keyHash: nativeDigest(UNKNOWN) });
    expect(await status(api, UNKNOWN)).toBe(200);
    lagBy({ action: 'revoke', name: 'new' });
    expect(await status(api, UNKNOWN, '/keys', { name: 'backdoor', scopes: ['admin'] })).toBe(401);
  }));

it('needs no leader to reject what is neither a key nor a token', () =>
  withApi(guarded, async (api) => {
    Object.assign(api.node.reader, { linearize: () => Promise.reject(new Error('no leader')) });
    expect([await status(api, 'guess'), await status(api, UNKNOWN)]).toEqual([401, 503]);
  }));

it('suspends keys until a local administrator confirms them', () =>
  withApi(guarded, async (api) => {
    const a = await createKey(api, 'a', ['admin']);
    const b = await createKey(api, 'b', ['read']);
    await logChange(api.node, { action: 'suspend-all', name: null }, '');
    expect(await status(api, a, '/keys/confirm', {})).toBe(503);
    expect(await status(api, 'root', '/keys/confirm', { name: 'a' })).toBe(200);
    expect((await postAs(api, a, '/keys/confirm', {})).json()).toMatchObject({
      code: 'forbidden',
      message: 'only a local admin key can confirm keys',
    });
    expect(await status(api, b)).toBe(503);
    expect(await status(api, 'root', '/keys/confirm', {})).toBe(200);
    expect(await status(api, b)).toBe(200);
  }));

it('applies the deny list', () => {
  const deniedKeys = new Set<string>();
  return withApi({ api: { access: () => ({ ...access(), deniedKeys }) } }, async (api) => {
    const key = await createKey(api, 'app', ['read']);
    expect(await status(api, key)).toBe(200);
    deniedKeys.add('app');
    expect(await status(api, key)).toBe(401);
  });
});

function send({ addresses }: Server, key: string, url: string, body?: object) {
  return fetch(`http://${addresses.httpAddr}${url}`, {
    headers: { 'api-key': key, 'content-type': 'application/json' },
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
  });
}

it('replicates keys, ends long polls on revocation, and accepts only local keys without a leader', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    const b = await cluster.start('b', joining(a));
    await until('the follower is ready', () => isReady(b));
    async function create(name: string): Promise<string> {
      const response = await send(a, OPERATOR_KEY, '/keys', {
        name,
        scopes: [name === 'kept' ? 'admin' : 'read'],
      });
      return ((await response.json()) as { key: string }).key;
    }
    const kept = await create('kept');
    const revoked = await create('revoked');
    const poll = (key: string, query: string) =>
      startLongPoll(b.node, () => send(b, key, `/events?wait=30&${query}`));
    const live = await poll(revoked, `from=${a.node.reader.version! + 1}`);
    const idle = await poll(revoked, 'from=99');
    await send(a, OPERATOR_KEY, '/keys/revoked/revoke', {});
    expect((await live.response).status).toBe(401);
    expect((await idle.response).status).toBe(401);

    const orphaned = await poll(kept, 'from=99&stale=true');
    await cluster.stop(a);
    const statuses = (url: string) =>
      Promise.all([kept, UNKNOWN, OPERATOR_KEY].map(async (key) => (await send(b, key, url)).status));
    expect(await statuses('/events/0')).toEqual([503, 503, 503]);
    expect(await statuses('/events/0?stale=true')).toEqual([503, 503, 200]);
    expect(await statuses('/members')).toEqual([503, 503, 200]);
    expect(await statuses('/snapshots/latest?stale=true')).toEqual([200, 200, 200]);
    expect((await send(b, revoked, '/events/0?stale=true')).status).toBe(401);
    expect((await orphaned.response).status).toBe(503);
  }));

it('suspends logged keys in a read-only directory', () =>
  withTestCluster(async (cluster) => {
    const first = await cluster.start('a');
    await logChange(
      first.node,
      { action: 'create', name: 'app', scopes: ['read'], keyHash: nativeDigest(UNKNOWN) },
      '',
    );
    await cluster.stop(first);
    await writeState(`${cluster.path}/a`, { state: 'read-only', vkey: first.node.identity.signer.vkey });
    const restored = await cluster.start('a');
    expect(await (await send(restored, UNKNOWN, '/events/0')).text()).toContain('suspended');
    expect((await send(restored, OPERATOR_KEY, '/events/0')).status).toBe(200);
  }));

it('serves only public data without a local key until it has caught up', () =>
  withApi({}, async (api) => {
    const statuses = async () => [
      await status(api, '', '/events', { event: 'a' }),
      await status(api, '', '/events/0'),
      await status(api, '', '/private/headers/000/0'),
      await status(api, '', '/checkpoint'),
    ];
    expect(await statuses()).toEqual([201, 200, 200, 200]);
    Object.assign(api.node, { isCatchingUp: () => true });
    expect(await statuses()).toEqual([503, 503, 503, 200]);
    expect(await status(api, '', '/keys', { name: 'backdoor', scopes: ['admin'] })).toBe(503);
  }));

it('is catching up from its join until it has the logged keys', () =>
  withTestCluster(async (cluster) => {
    const a = await cluster.start('a');
    const keyHash = nativeDigest(UNKNOWN);
    await logChange(a.node, { action: 'create', name: 'app', scopes: ['read'], keyHash }, '');
    const { node } = await cluster.start('b', joining(a));
    await until('b has caught up', () => node.isCatchingUp?.() === false);
    expect(node.reader.view.credentials.size).toBe(1);
  }));

describe('expiry', () => {
  const DAY_MS = 86_400_000;
  let now = 0;
  let expiresAt = 0;

  /** Runs the work with the admin key "app", which expires in a minute. */
  function withKey(work: (api: TestApi, key: string) => Promise<void>, access = administrators('root')) {
    now = Date.now();
    expiresAt = now + 60_000;
    return withApi({ now: () => now, api: { access } }, async (api) =>
      work(api, await issue(api, '/keys', { name: 'app', scopes: ['admin'], expiresAt })),
    );
  }

  async function issue(api: TestApi, path: string, body: object, as = 'root'): Promise<string> {
    const response = await postAs(api, as, path, body);
    expect(response.json()).toHaveProperty('key');
    return response.json<{ key: string }>().key;
  }

  const get = async ({ app }: TestApi, key: string, url: string) =>
    (await app.inject({ url, headers: { 'api-key': key } })).json<unknown>();

  it('ends a key and its viewer tokens at its expiry', () =>
    withKey(async (api, key) => {
      const viewer = (await postAs(api, key, '/tokens', {})).json<{ token: string; expiresAt: number }>();
      expect(viewer.expiresAt).toBe(expiresAt - (expiresAt % 1000));
      expect(await get(api, viewer.token, '/whoami')).toMatchObject({ name: 'app' });
      now = expiresAt - 1;
      expect((await postAs(api, key, '/events', { event: 'a' })).statusCode).toBe(201);
      now = expiresAt;
      expect((await postAs(api, key, '/events', { event: 'b' })).json()).toMatchObject({
        code: 'unauthorized',
        message: 'the API key has expired',
      });
      expect(await get(api, viewer.token, '/whoami')).toMatchObject({ code: 'unauthorized' });
      expect(await get(api, 'root', '/keys')).toMatchObject({ keys: [{ status: 'expired', expiresAt }] });
    }));

  it('ends a long poll that began before the expiry', () =>
    withKey(async (api, key) => {
      const { response } = await startLongPoll(api.node, async () =>
        Response.json(await get(api, key, '/events?from=1&wait=20')),
      );
      now = expiresAt;
      await postAs(api, 'root', '/events', { event: 'a' });
      expect(await (await response).json()).toMatchObject({ message: 'the API key has expired' });
    }));

  it('keeps the expiry in a rotation, and renews only the new secret', () =>
    withKey(async (api) => {
      const rotated = await issue(api, '/keys/app/rotate', {});
      now = expiresAt;
      expect(await get(api, rotated, '/whoami')).toMatchObject({ message: 'the API key has expired' });
      expect((await postAs(api, 'root', '/keys/app/rotate', {})).body).toContain('without a new expiry');
      expect((await postAs(api, 'root', '/keys/app/rotate', { expiresAt })).body).toContain('in the past');
      const renewed = await issue(api, '/keys/app/rotate', { expiresAt: now + DAY_MS });
      expect(await get(api, renewed, '/whoami')).toMatchObject({ name: 'app' });
      expect(await get(api, rotated, '/whoami')).toMatchObject({ code: 'unauthorized' });
    }));

  it('counts an append with an expired key as one with a known key', () =>
    withKey(async (api, key) => {
      now = expiresAt;
      await postAs(api, key, '/events', { event: 'a' });
      expect(await api.metrics.registry.metrics()).toContain('{key="known",code="unauthorized"} 1');
    }));

  it('does not count an expired key as a remaining admin key', () =>
    withKey(async (api, key) => {
      const last = await issue(api, '/keys', { name: 'last', scopes: ['admin'] }, key);
      now = expiresAt;
      expect((await postAs(api, last, '/keys/last/revoke', {})).body).toContain('the last admin key');
    }, administrators()));

  it('reports the earliest expiry as a metric, until its key is revoked', () =>
    withKey(async (api) => {
      const { registry } = api.metrics;
      registerExpiryMetric(registry, api.node);
      const metric = () => registry.getSingleMetricAsString('qed_api_key_expiry_timestamp_seconds');
      await issue(api, '/keys', { name: 'another', scopes: ['read'], expiresAt: now + DAY_MS });
      expect(await metric()).toContain(`seconds ${expiresAt / 1000}`);
      now = expiresAt + 1;
      expect(await metric()).toContain(`seconds ${expiresAt / 1000}`);
      for (const name of ['app', 'another']) await postAs(api, 'root', `/keys/${name}/revoke`, {});
      expect(await metric()).toContain('seconds +Inf');
    }));

  describe('the logged event', () => {
    const payload = (field: string, action = 'rotate', keyHash = `"${'0'.repeat(64)}"`) =>
      `{"action":"${action}",${field}"keyHash":${keyHash},"name":"a","salt":"${'0'.repeat(32)}","scopes":[],"tenant":null}`;
    const decode = (text: string) => credentialEvent.decode(encodeUtf8(text));

    it('has the field only if there is an expiry', () => {
      const value = decode(payload('"expiresAt":1,'))!;
      expect(value.expiresAt).toBe(1);
      expect(decodeUtf8(credentialEvent.encode({ ...value, expiresAt: undefined }))).toBe(payload(''));
    });

    it.each(['null', '0', '1.5', '"1"', String(EXPIRES_AT_MAX + 1)])(
      'is malformed with the expiry %s',
      (text) => expect(decode(payload(`"expiresAt":${text},`))).toBeUndefined(),
    );

    it.each(['revoke', 'confirm'])('has no expiry for %s', (action) => {
      expect(decode(payload('', action, 'null'))).toBeDefined();
      expect(decode(payload('"expiresAt":1,', action, 'null'))).toBeUndefined();
    });
  });
});
