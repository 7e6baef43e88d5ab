import { refusalOf } from '../../../testutils/fixtures/refusal.ts';
import { API_KEY, withTestServer } from '../../../testutils/fixtures/test-server.ts';
import { decodeJson, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { createClient, type Client, type ClientOptions } from '../index-node.ts';
import { httpTransport } from '../transport/transport-node.ts';
import { type Transport } from '../transport/transport.ts';

const DAY_MS = 86_400_000;
const tenant = 'acme';
const scopes = ['read'] as const;

type Open = (options?: Partial<ClientOptions>) => Client;

const withLog = (work: (log: Client, open: Open) => Promise<void>) =>
  withTestServer(({ url, vkey }) => {
    const open: Open = (options) =>
      createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY, discover: false, ...options });
    return work(open(), open);
  });

/** A proxy that overwrites members in the request of a change. */
const altering =
  (members: object): Transport =>
  (method, url, headers, body, ...rest) => {
    const altered = url.includes('?nonce=')
      ? encodeUtf8(JSON.stringify({ ...(decodeJson(body!) as object), ...members }))
      : body;
    return httpTransport(method, url, headers, altered, ...rest);
  };

it('creates, lists, rotates and revokes the API key of a tenant', () =>
  withLog(async (log, open) => {
    const expiresAt = Date.now() + DAY_MS;
    const created = await log.createApiKey('app', { tenant, scopes: ['append', 'read'], expiresAt });
    expect(created).toMatchObject({ name: 'app', tenant, verified: true });
    await log.createApiKey('all', { scopes });
    await open({ apiKey: created.key }).add('first');
    expect((await log.listApiKeys()).keys).toEqual([
      { name: 'all', scopes, tenant: null, status: 'active', expiresAt: null },
      { name: 'app', scopes: ['append', 'read'], tenant, status: 'active', expiresAt },
    ]);
    const { key } = await log.rotateApiKey('app');
    expect(await refusalOf(() => open({ apiKey: created.key }).add('late'))).toContain('unauthorized');
    expect(await open({ apiKey: key }).search('').count()).toBe(1);
    await log.revokeApiKey('app', { tenant });
    expect((await log.listApiKeys({ tenant })).keys).toMatchObject([{ name: 'app', status: 'revoked' }]);
  }));

it('verifies the rotation of its own API key with the new secret', () =>
  withLog(async (log, open) => {
    const { key } = await log.createApiKey('operator', { scopes: ['admin'] });
    expect((await open({ apiKey: key }).rotateApiKey('operator')).verified).toBe(true);
  }));

it("keeps a tenant's client away from other tenants' API keys and policies", () =>
  withLog(async (log, open) => {
    await log.createApiKey('all', { scopes });
    await log.createApiKey('other', { scopes, tenant: 'globex' });
    const own = open({ tenant });
    for (const change of [own.rotateApiKey, own.revokeApiKey]) {
      for (const name of ['all', 'other'])
        expect(await refusalOf(() => change(name))).toContain('is not bound to');
      expect(await refusalOf(() => change('nobody'))).toContain('not-found');
    }
    await own.createApiKey('app', { scopes });
    expect((await own.listApiKeys()).keys).toMatchObject([{ name: 'app', tenant }]);
    await own.setRetention({ lifetimeMs: DAY_MS });
    expect((await log.getRetention()).policy).toBeNull();
    for (const { verdict } of [await log.getRetention(), await log.listApiKeys()])
      expect(verdict.notChecked).toEqual(['witness-quorum', 'freshness', 'log-index']);
  }));

it('sets a policy, and reads the inherited and own ones, also with a bound API key', () =>
  withLog(async (log, open) => {
    await log.setRetention({ lifetimeMs: DAY_MS });
    // The log has no tenant yet.
    expect((await log.getRetention({ tenant })).policy).toMatchObject({ tenant: null, lifetimeMs: DAY_MS });
    const bound = open({ apiKey: (await log.createApiKey('app', { tenant, scopes })).key });
    expect((await bound.getRetention()).policy).toMatchObject({ tenant: null, lifetimeMs: DAY_MS });
    const { version, policy } = await log.setRetention({ tenant, hold: true });
    expect(policy).toMatchObject({ lifetimeMs: DAY_MS, hold: true });
    for (const reader of [log, bound])
      expect(await reader.getRetention({ tenant })).toMatchObject({
        verified: true,
        heldBy: version,
        policy,
      });
  }));

it('throws if a proxy has altered a change, unless the caller reads the verdict', () =>
  withLog(async (_, open) => {
    const widened = open({ transport: altering({ scopes: ['admin'] }) });
    expect(await refusalOf(() => widened.createApiKey('app', { scopes }))).toContain('result-incomplete');
    const transport = altering({ lifetimeMs: 1 });
    expect(await refusalOf(() => open({ transport }).setRetention({ hold: true }))).toContain(
      'result-incomplete',
    );
    const result = await open({ transport, allowIncomplete: true }).setRetention({ lifetimeMs: DAY_MS });
    expect(result.verified).toBe(false);
  }));

it.each<[string, (log: Client) => unknown]>([
  ['tenant is undefined', (log) => log.createApiKey('app', { scopes, tenant: undefined as never })],
  ['a tenant must be one name', (log) => log.createApiKey('app', { scopes, tenant: null as never })],
  ['tenant is undefined', (log) => log.setRetention({ lifetimeMs: 1, tenant: undefined as never })],
  ['tenant is undefined', (log) => log.listApiKeys({ tenant: undefined as never })],
  ['unknown option "lifetime"', (log) => log.setRetention({ lifetime: '1d' } as never)],
  ['specify lifetimeMs', (log) => log.setRetention({ tenant, lifetimeMs: undefined })],
  ['invalid API key name', (log) => log.revokeApiKey(undefined as never)],
  ['invalid API key name', (log) => log.rotateApiKey('a/b')],
  ['invalid API key name', (log) => log.createApiKey('', { scopes })],
])('sends nothing for a mistaken call: %s', async (message, call) => {
  const transport = jest.fn();
  const log = createClient({ endpoints: ['http://log.example'], trust: 'none', transport, timeoutMs: 1 });
  expect(await refusalOf(() => call(log))).toContain(message);
  expect(transport).not.toHaveBeenCalled();
});
