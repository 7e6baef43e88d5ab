import { decodeJwt, SignJWT } from 'jose';
import { tokenCommand } from '../../../../cmd/token/token.ts';
import { injectTransport } from '../../../../testutils/fakes/inject-transport.ts';
import { runCommand } from '../../../../testutils/fixtures/run-client.ts';
import { API_KEY, withMemoryServer } from '../../../../testutils/fixtures/memory-server.ts';
import { administrators, clientOf, postAs, withApi } from '../../../../testutils/fixtures/api-client.ts';
import { keyOfSeed } from '../../../../testutils/fixtures/signed-log.ts';
import { testDisks, type TestApi } from '../../../../testutils/fixtures/test-node.ts';
import { createClient } from '../../../client/index-node.ts';
import { type LabelQuery } from '../../../core/verify/queries/label-run.ts';
import { parseViewerLink } from '../../../client/viewer-token.ts';
import { nativeDigest } from '../../../core/crypto/hash-node.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { macKey, signToken, verifyToken } from './token.ts';

const access = administrators('root', 'other');
const withLog = (work: (api: TestApi) => Promise<void>) =>
  withApi({ api: { access }, disks: testDisks('node0', keyOfSeed(1)) }, async (api) => {
    await clientOf(api, { apiKey: 'root' }).addBulk(['a1', 'a2', 'g', 'd'], {
      tenants: ['acme', 'acme', 'globex', undefined],
      labels: [['alice'], ['bob'], ['alice'], ['alice']],
    });
    await work(api);
  });
const issue = (api: TestApi, key: string, body = {}) =>
  postAs(api, key, '/tokens', { ttlSeconds: 60, ...body });
const tokenOf = async (api: TestApi, key: string) => (await issue(api, key)).json<{ token: string }>().token;
const statusOf = async (api: TestApi, token: string, query = {}) =>
  (await postAs(api, token, '/proofs/label', query)).statusCode;
const keyFrom = async (api: TestApi, path: string, body = {}) =>
  (await postAs(api, 'root', path, body)).json<{ key: string }>().key;

async function read(api: TestApi, apiKey: string, query: LabelQuery) {
  const found = clientOf(api, { apiKey }).findByLabel(query);
  const texts = [];
  for await (const { text } of found) texts.push(text);
  expect(found.verdict.status).toBe('verified');
  return texts;
}

it('reads one tenant or one label, and nothing else', () =>
  withLog(async (api) => {
    const { createViewerToken } = clientOf(api, { apiKey: 'root' });
    const acme = await createViewerToken({ tenant: 'acme' });
    const alice = await createViewerToken({ tenant: 'acme', label: 'alice' });
    const unnamed = await createViewerToken();
    expect(await read(api, acme.token, [])).toEqual(['a2', 'a1']);
    expect(await read(api, alice.token, 'alice')).toEqual(['a1']);
    expect(await read(api, unnamed.token, [])).toEqual(['d']);
    for (const query of [{}, { label: 'bob' }]) expect(await statusOf(api, alice.token, query)).toBe(403);
    for (const { token } of [acme, alice, unnamed]) {
      expect(await statusOf(api, token, { tenant: 'globex', label: 'alice' })).toBe(403);
      expect(await statusOf(api, token, { kind: 7 })).toBe(403);
      expect((await postAs(api, token, '/events', { event: 'x' })).statusCode).toBe(403);
      expect((await issue(api, token)).json()).toMatchObject({
        code: 'forbidden',
        message: 'a token cannot create tokens',
      });
    }
  }));

describe('a token for one label, and the chains of events that its rule could not index', () => {
  const own = 'id:0';
  const unindexed = 'qed:unindexed:id';
  const unparsed = 'qed:unparsed';
  const bulk = JSON.stringify({ id: Array.from({ length: 17 }, (_, i) => i) });
  const refusal = { code: 'forbidden', message: 'the token is bound to another label' };
  const withToken = (work: (api: TestApi, token: string) => Promise<void>) =>
    withApi({ api: { access } }, async (api) => {
      await postAs(api, 'root', '/rules', { rules: [{ name: 'id', pointer: '/id', type: 'value' }] });
      await postAs(api, 'root', '/events', { event: '{"id":0}', tenant: 'acme' });
      await work(
        api,
        (await issue(api, 'root', { tenant: 'acme', label: own })).json<{ token: string }>().token,
      );
    });
  const ask = async (api: TestApi, key: string, query: object) =>
    (await postAs(api, key, '/proofs/label', query)).json<unknown>();

  it("gets the ordinary proof of absence in its own tenant, and the tenant's rules", () =>
    withToken(async (api, token) => {
      for (const event of [bulk, 'text']) await postAs(api, 'root', '/events', { event, tenant: 'globex' });
      for (const query of [
        { label: unindexed },
        { label: unparsed },
        { chains: [own, unindexed, unparsed].map((label) => ({ label })), read: 0 },
        { chains: [{ kind: KIND.rules }, { kind: KIND.rules, inherited: true }], read: 1 },
      ]) {
        const expected = await ask(api, 'root', { ...query, tenant: 'acme' });
        expect(expected).toHaveProperty('heads');
        expect(await ask(api, token, { ...query, tenant: 'acme' })).toEqual(expected);
      }
      expect(await statusOf(api, token, { label: unparsed })).toBe(200);
    }));

  it.each([
    [unindexed, bulk, unparsed],
    [unparsed, 'text', unindexed],
  ])('gets the same refusal for every request once %s has an event', (label, event, other) =>
    withToken(async (api, token) => {
      await postAs(api, 'root', '/events', { event, tenant: 'acme' });
      const at = api.node.reader.version!;
      for (const query of [
        { label },
        { label, limit: 0, payloads: false },
        { label, to: at - 1 },
        { label, since: Date.now() + 60_000 },
        { chains: [{ label: own }, { label }], read: 0 },
        { chains: [{ label: other }, { label }], among: 1 },
        { chains: [{ kind: KIND.rules }, { label }] },
        // The errors of a pinned request would tell a right guess from a wrong one.
        { label, at, head: at },
        { label, at, head: at - 1 },
        { label, at: at - 1, head: at - 1 },
        { label, at, head: at, position: 1 },
      ])
        expect([query, await ask(api, token, query)]).toEqual([query, expect.objectContaining(refusal)]);
      expect(await statusOf(api, token, { label: other })).toBe(200);
    }),
  );

  it('is refused if the chain gets its first event after the request was authorized', () =>
    withToken(async (api, token) => {
      const { chain } = api.node.reader;
      jest.spyOn(api.node.reader, 'chain').mockImplementation(async (...args) => {
        await postAs(api, 'root', '/events', { event: bulk, tenant: 'acme' });
        return chain(...args);
      });
      expect(await ask(api, token, { label: unindexed })).toMatchObject(refusal);
    }));

  it('is refused if the tenant has events from before the rule, which no chain marks', () =>
    withLog(async (api) => {
      await postAs(api, 'root', '/rules', { rules: [{ name: 'id', pointer: '/id', type: 'value' }] });
      await postAs(api, 'root', '/events', { event: '{"id":0}', tenant: 'initech' });
      const statusFor = async (tenant: string) => {
        const { token } = (await issue(api, 'root', { tenant, label: own })).json<{ token: string }>();
        return statusOf(api, token, { label: unindexed });
      };
      expect([await statusFor('acme'), await statusFor('initech')]).toEqual([403, 200]);
    }));

  it('may ask about no other empty chain', () =>
    withToken(async (api, token) => {
      for (const label of ['qed:unindexed:other', 'qed:unindexed:', 'qed:unindexed:id:0', 'id:1'])
        expect(await ask(api, token, { label })).toMatchObject(refusal);
      expect(await statusOf(api, token, { label: unparsed, tenant: 'globex' })).toBe(403);
      // No rule can derive these labels.
      for (const label of ['id', ':0', 'a b:0', 'gateway:1', unindexed]) {
        const issued = await issue(api, 'root', { tenant: 'acme', label });
        expect(await statusOf(api, issued.json<{ token: string }>().token, { label: unparsed })).toBe(403);
      }
    }));
});

it('returns a link that verifies the trail, if the request has a valid console URL', () =>
  withLog(async (api) => {
    const bound = await keyFrom(api, '/keys', { name: 'app', scopes: ['read'], tenant: 'globex' });
    for (const [key, scope, texts] of [
      ['root', { tenant: 'acme' }, ['a2', 'a1']],
      ['root', { tenant: 'acme', label: 'alice' }, ['a1']],
      ['root', {}, ['d']],
      [bound, {}, ['g']],
    ] as const) {
      const response = await issue(api, key, { ...scope, consoleUrl: 'https://example.org/log/' });
      const issued = response.json<{ token: string; link: string }>();
      const [page, fragment] = issued.link.split('#');
      const { token, vkey, label } = parseViewerLink(fragment!)!;
      expect([page, vkey]).toEqual(['https://example.org/log/', api.node.identity.signer.vkey]);
      expect(token.split('~')[0]).toBe(issued.token);
      expect(await read(api, token, label ?? [])).toEqual(texts);
    }
    expect((await issue(api, 'root')).json()).not.toHaveProperty('link');
    for (const consoleUrl of ['', 'a.org', 'data:,a', 'http://', 'http://a/#', 'http://a/?b', 'http://u:p@a'])
      expect((await issue(api, 'root', { consoleUrl })).statusCode).toBe(400);
  }));

it('rejects the token if a proxy changes the tenant or label of the request', () =>
  withLog(async (api) => {
    const inject = injectTransport(api.app);
    for (const [requested, forwarded] of [
      [{ tenant: 'acme' }, { tenant: 'globex' }],
      [{ tenant: 'acme' }, {}],
      [{}, { tenant: 'acme' }],
      [{ label: 'alice' }, { label: 'bob' }],
      [{ label: 'alice' }, {}],
    ] as const) {
      const altered = Buffer.from(JSON.stringify(forwarded));
      const { createViewerToken } = clientOf(api, {
        apiKey: 'root',
        transport: (method, url, headers, body, signal) =>
          inject(method, url, headers, url.endsWith('/tokens') ? altered : body, signal),
      });
      await expect(createViewerToken(requested)).rejects.toThrow('another tenant or label');
    }
  }));

it('puts the standby key in the link once the log has moved to it, and never an outdated key', () =>
  withLog(async (api) => {
    const { vkey } = api.node.identity.signer;
    const earlier = testDisks('node0', keyOfSeed(2), 'example.org/earlier').identity.signer.vkey;
    const create = (trust: string) => clientOf(api, { apiKey: 'root', trust }).createViewerToken();
    const { link } = await create(`log ${earlier}\nnext ${vkey}\nquorum none\n`);
    expect(parseViewerLink(new URL(link).hash)).toMatchObject({ vkey });
    await expect(create(earlier)).rejects.toMatchObject({ code: 'trust-outdated' });
  }));

it('does not take an API key with two dots for a token', () =>
  withLog(async (api) => {
    const bytes = Buffer.from(JSON.stringify({ token: 'prod.audit.secret', expiresAt: 1 }));
    const { createViewerToken } = clientOf(api, {
      transport: () =>
        Promise.resolve({ status: 201, headers: { 'content-type': 'application/json' }, bytes }),
    });
    await expect(createViewerToken()).rejects.toThrow('expected a token');
  }));

it("rejects a tenant's token in a copy of the log that has another tenant secret", () =>
  withLog((api) =>
    withLog(async (restored) => {
      const { createViewerToken } = clientOf(api, { apiKey: 'root' });
      const named = await createViewerToken({ tenant: 'acme' });
      const unnamed = await createViewerToken();
      // A copy does not know the token key either.
      expect(await statusOf(restored, unnamed.token, {})).toBe(401);
      jest.spyOn(restored.node.tokenKeys, 'check').mockResolvedValue('valid');
      expect(await statusOf(restored, unnamed.token, {})).toBe(200);
      expect(await statusOf(restored, named.token, {})).toBe(401);
    }),
  ));

it('validates the lifetime, tenant and label', () =>
  withLog(async (api) => {
    expect(
      await statusOf(api, (await issue(api, 'root', { ttlSeconds: 3600 })).json<{ token: string }>().token),
    ).toBe(200);
    for (const body of [
      { ttlSeconds: 3601 },
      { ttlSeconds: 0 },
      { tenant: '' },
      { label: '' },
      { label: 'qed:erasure' },
    ])
      expect((await issue(api, 'root', body)).statusCode).toBe(400);
  }));

it('requires a key with the scope read, even if proofs are public', () =>
  withApi({ api: { access: () => ({ ...access(), publicProofs: true }) } }, async (api) => {
    const writer = await keyFrom(api, '/keys', { name: 'writer', scopes: ['append'] });
    expect((await issue(api, writer)).statusCode).toBe(403);
    expect((await issue(api, 'wrong')).json()).toMatchObject({
      code: 'unauthorized',
      message: 'invalid API key',
    });
    expect(
      (await api.app.inject({ method: 'POST', url: '/tokens', body: { ttlSeconds: 1 } })).statusCode,
    ).toBe(401);
  }));

it('issues no token on a log without keys, whatever the caller presents', () =>
  withApi({ api: { access: () => ({ keys: [] }) } }, async (api) => {
    const anonymous = await api.app.inject({ method: 'POST', url: '/tokens', body: {} });
    for (const response of [anonymous, await issue(api, 'made-up')]) {
      expect(response.statusCode).toBe(401);
      expect(response.json()).toMatchObject({
        message: 'creating a token needs an API key with the scope read',
      });
    }
  }));

it.each(['rotate', 'revoke'])('inherits the tenant of its parent key, and ends with %s', (action) =>
  withLog(async (api) => {
    const key = await keyFrom(api, '/keys', { name: 'app', scopes: ['read'], tenant: 'acme' });
    expect((await issue(api, key, { tenant: 'globex' })).statusCode).toBe(403);
    const token = await tokenOf(api, key);
    expect(await statusOf(api, token, { tenant: 'acme' })).toBe(200);
    await postAs(api, 'root', `/keys/app/${action}`, {});
    expect(await statusOf(api, token)).toBe(401);
  }),
);

it('rejects a token whose parent key is rotated while its signature is checked', () =>
  withLog(async (api) => {
    const token = await tokenOf(api, await keyFrom(api, '/keys', { name: 'app', scopes: ['read'] }));
    const { keyHash } = api.node.reader.view.credentials.get('app')!;
    const parent = { name: 'app', scopes: [], digest: keyHash! };
    const keyNamed = jest
      .fn(() => ({ ...parent, digest: nativeDigest('rotated') }))
      .mockReturnValueOnce(parent);
    expect(await verifyToken(api.node, token, () => parent)).toMatchObject({ name: 'app' });
    expect(await verifyToken(api.node, token, keyNamed)).toBeUndefined();
  }));

it('rejects other algorithms, keys, types, claims and lifetimes', () =>
  withLog(async (api) => {
    const token = await tokenOf(api, 'root');
    const [header, payload, mac] = token.split('.');
    const claims = decodeJwt(token);
    const { signer, logKey } = api.node.identity;
    const typ = 'qed-viewer+jwt';
    const now = Math.floor(Date.now() / 1000);
    const encode = (json: object) => Buffer.from(JSON.stringify(json)).toString('base64url');
    const sign = (
      changes: object,
      fields = {},
      key: Parameters<SignJWT['sign']>[0] = macKey(api.node, nativeDigest('root')),
    ) =>
      new SignJWT({ ...claims, ...changes }).setProtectedHeader({ alg: 'HS256', typ, ...fields }).sign(key);
    expect(await statusOf(api, await sign({}))).toBe(200);
    const otherLog = { ...api.node, identity: { ...api.node.identity, logKey: keyOfSeed(2) } };
    const forged = {
      otherLogKey: await sign({}, {}, macKey(otherLog, nativeDigest('root'))),
      unsigned: [encode({ alg: 'none', typ }), payload, ''].join('.'),
      none: [encode({ alg: 'none', typ }), payload, mac].join('.'),
      edited: [header, encode({ ...claims, tenant: 'acme' }), mac].join('.'),
      garbage: 'a.b.c',
      badHeader: ['a', payload, mac].join('.'),
      critical: [encode({ alg: 'HS256', typ, crit: ['x'], x: 1 }), payload, mac].join('.'),
      hs512: await sign({}, { alg: 'HS512' }),
      logSignature: await sign({}, { alg: 'EdDSA' }, logKey),
      publicKey: await sign({}, {}, signer.verifier.publicKey),
      keyHash: await sign({}, {}, nativeDigest('root')),
      type: await sign({}, { typ: 'JWT' }),
      otherParent: await sign({ sub: 'local:other' }),
      noParent: await signToken(api.node, new Uint8Array(32), { sub: 'missing', exp: now + 60 }),
      expired: await signToken(api.node, nativeDigest('root'), { sub: claims.sub!, exp: now }),
      unlimited: await sign({ exp: undefined }),
      tooLong: await signToken(api.node, nativeDigest('root'), { sub: claims.sub!, exp: now + 7000 }),
    };
    for (const [name, one] of Object.entries(forged))
      expect([name, await statusOf(api, one)]).toEqual([name, 401]);
  }));

it('grants an authentic token no more than its parent key has', () =>
  withLog(async (api) => {
    const keys = {
      reader: await keyFrom(api, '/keys', { name: 'reader', scopes: ['read'], tenant: 'acme' }),
      writer: await keyFrom(api, '/keys', { name: 'writer', scopes: ['append'], tenant: 'acme' }),
    };
    async function readAs(sub: keyof typeof keys, tenant?: string) {
      const exp = Math.floor(Date.now() / 1000) + 60;
      const token = await signToken(api.node, nativeDigest(keys[sub]), { sub, tenant, exp });
      return (await postAs(api, token, '/proofs/label', {})).json<unknown>();
    }
    const invalid = { code: 'unauthorized', message: 'the token is invalid or has expired' };
    expect(await readAs('reader', 'acme')).toHaveProperty('events');
    expect(await readAs('reader', 'globex')).toMatchObject(invalid);
    expect(await readAs('reader')).toMatchObject(invalid);
    expect(await readAs('writer', 'acme')).toMatchObject(invalid);
  }));

it('qed token create prints a token or a link', () =>
  withMemoryServer(async ({ url, vkey }) => {
    await createClient({ endpoints: [url], trust: vkey, apiKey: API_KEY }).add('a', { tenant: 'acme' });
    const run = (...flags: string[]) =>
      runCommand(tokenCommand, ['token', 'create', '-e', url, '-k', API_KEY, '--tenant', 'acme', ...flags]);
    for (const ttl of ['61m', '0s', '15']) expect(await run('--ttl', ttl)).toMatchObject({ exitCode: 64 });
    expect((await run()).out).toMatch(/^eyJ[\w.-]+~YWNtZQ~[0-9a-f]{32}\n$/);
    const label = 'a+b &c=#é';
    const link = new URL((await run('--label', label, '--ttl', '1h', '--link')).out);
    expect(link.href).toBe(`${url}/${link.hash}`);
    const { token, ...rest } = parseViewerLink(link.hash)!;
    expect(rest).toEqual({ vkey, label });
    const whoami = () => fetch(`${url}/whoami`, { headers: { authorization: `Bearer ${token}` } });
    expect(await (await whoami()).json()).toMatchObject({ scopes: ['read'], tenant: 'acme', label });
  }));

it('issues a token for 15 minutes by default', () =>
  withLog(async (api) => {
    const { expiresAt } = (await postAs(api, 'root', '/tokens', {})).json<{ expiresAt: number }>();
    expect((expiresAt - Date.now()) / 60_000).toBeCloseTo(15, 0);
  }));

it('issues a token on an empty log, which then reads the first event', () =>
  withApi({ api: { access } }, async (api) => {
    const client = clientOf(api, { apiKey: 'root' });
    const { token } = await client.createViewerToken({ tenant: 'acme' });
    await client.add('first', { tenant: 'acme' });
    expect(await read(api, token, [])).toEqual(['first']);
  }));
