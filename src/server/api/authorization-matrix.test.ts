// Sends every kind of credential to every registered route. The expectations are independent of
// the scopes that routes declare, so a new route fails until it is listed here.
import { fakeIssuer } from '../../../testutils/fakes/fake-issuer.ts';
import { administrators, postAs, withApi } from '../../../testutils/fixtures/api-client.ts';
import { createKey } from '../../../testutils/fixtures/logged-keys.ts';
import { listenPublicly, sendRaw } from '../../../testutils/fixtures/public-listener.ts';
import { silent } from '../../../testutils/fixtures/silent-logger.ts';
import { openTestApi, type TestApi } from '../../../testutils/fixtures/test-node.ts';
import { logChange } from '../administration/credentials/service.ts';
import { type Access } from '../http-toolkit/auth.ts';
import { type App } from '../http-toolkit/create-server.ts';
import { isTenantKind, KIND } from '../../core/protocol/entry-kinds.ts';
import { SCOPES } from '../../core/protocol/system-events/log-view.ts';
import { buildManagement, buildMetrics } from './management.ts';
import { PUBLIC_ROUTES } from './public-routes.ts';

const UNUSABLE: Readonly<Record<string, number>> = {
  none: 401,
  wrong: 401,
  unknown: 401,
  revoked: 401,
  expired: 401,
  orphaned: 401,
  suspended: 503,
  'expired-person': 401,
  outsider: 403,
};
const ADMINS = ['local', 'admin'];
const AUDITORS = [...ADMINS, 'read', 'person'];
const TOKENS = ['acme-token', 'label-token', 'default-token'];
const READERS = [...AUDITORS, 'application', 'acme', 'globex', ...TOKENS];
const WRITERS = [...ADMINS, 'append', 'application'];
const VALID = [...READERS, 'append', 'erase'];
const EVERYONE = [...VALID, ...Object.keys(UNUSABLE)];

type Group = 'snapshots' | 'offsets' | 'proofs';

/** A mode may open a `group` to everyone. */
const POLICIES: readonly { allowed: readonly string[]; group?: Group; get?: string; post?: string }[] = [
  {
    allowed: EVERYONE,
    get: '/info /info/shards /cluster /health /healthcheck /livez /readyz /metrics /openapi.json',
  },
  {
    allowed: VALID,
    group: 'snapshots',
    get: '/checkpoint /snapshots /snapshots/latest /snapshots/:version',
    post: '/proofs/incremental /proofs/label',
  },
  { allowed: AUDITORS, group: 'proofs', get: '/events /tile/*' },
  {
    allowed: [...AUDITORS, 'application', 'acme', 'globex'],
    group: 'proofs',
    post: '/proofs/membership /proofs/membership/bulk',
  },
  { allowed: VALID, group: 'offsets', get: '/archive /gateways /gateways/:range' },
  { allowed: VALID, get: '/whoami' },
  { allowed: READERS, post: '/tokens /suggestions/labels' },
  { allowed: READERS, get: '/search /search/stats', post: '/search /search/stats' },
  {
    allowed: AUDITORS,
    get: '/events/:version /private/*',
    post: '/suggestions/tenants /proofs/blocks /proofs/events',
  },
  {
    allowed: [...WRITERS, 'acme', 'globex'],
    post: `/events /events/bulk /events/bulk/digests /events/multi /add /ingest /v1/logs
      /audit-events /gateways/:range/claim /gateways/:range/receipt`,
  },
  { allowed: [...ADMINS, 'erase', 'acme', 'globex'], get: '/erasures/archive', post: '/erasures' },
  { allowed: [...ADMINS, 'application'], post: '/retention' },
  {
    allowed: ADMINS,
    get: '/keys /members /status /alerts /trace /repair',
    post: `/keys /keys/:name/rotate /keys/:name/revoke /keys/confirm /rules
      /retention/confirm-clock /join /join/next-id /leave /transfer-leadership /drills/delay
      /drills/cut /repair /retention/expired /archive/skip-check`,
  },
];
const JOB = {
  id: '',
  isDone: true,
  total: 0,
  checked: 0,
  repaired: 0,
  checkpoints: 0,
  lost: 0,
  gaps: [],
  incomplete: [],
  isManifestRebuilt: false,
  isArchiveCreated: false,
  tampered: [],
};

const keys: Record<string, string> = { local: 'root', wrong: 'wrong', unknown: `qed_${'A'.repeat(43)}` };
let settings: Partial<Access> = {};
let api: TestApi;
let listeners: Record<'api' | 'management' | 'metrics', App>;

async function token(parent: string, claims: object): Promise<string> {
  const response = await postAs(api, keys[parent]!, '/tokens', { ttlSeconds: 600, ...claims });
  expect(response.statusCode).toBeLessThan(300);
  return response.json<{ token: string }>().token;
}

beforeAll(async () => {
  const { oidc, sign } = fakeIssuer();
  keys['person'] = await sign();
  keys['expired-person'] = await sign({ exp: 1 });
  keys['outsider'] = await sign({ groups: ['other'] });
  const access = () => ({ ...administrators('root')(), oidc, ...settings });
  const limits = { authFailuresMax: Infinity };
  api = await openTestApi({ now: Date.now, api: { access, limits, publicRoutes: PUBLIC_ROUTES } });
  const addresses = () => ({
    httpAddr: null,
    mgmtAddr: null,
    raftAddr: null,
    metricsAddr: null,
    gossipAddr: null,
  });
  const options = {
    access,
    addresses,
    limits,
    metrics: api.metrics,
    logger: silent,
    isTls: false,
    software: 'qed test',
    hasDrills: true,
  };
  listeners = {
    api: api.app,
    management: await buildManagement(api.node, {
      ...options,
      clusterWatch: { answer: () => Promise.resolve({ description: '', mac: '' }) },
      repair: { request: () => JOB, poll: () => Promise.resolve(JOB) },
    }),
    metrics: await buildMetrics(api.node, options),
  };
  keys['suspended'] = await createKey(api, 'suspended', ['admin']);
  await logChange(api.node, { action: 'suspend-all', name: null }, '');
  for (const scope of SCOPES) keys[scope] = await createKey(api, scope, [scope]);
  for (const name of ['acme', 'globex'])
    keys[name] = await createKey(api, name, ['append', 'read', 'erase'], name);
  keys['revoked'] = await createKey(api, 'revoked', ['admin']);
  keys['orphaned'] = await token('revoked', { tenant: 'acme' });
  await postAs(api, 'root', '/keys/revoked/revoke', {});
  keys['acme-token'] = await token('admin', { tenant: 'acme' });
  keys['label-token'] = await token('acme', { label: 'id:a' });
  keys['default-token'] = await token('local', {});
  keys['expired'] = await token('acme', { ttlSeconds: 2 });
  settings = { publicProofs: true };
  // Resolves when expiry ends the long poll.
  const poll = await api.app.inject({ url: '/events?from=9999&wait=30', headers: headersOf('expired') });
  if (poll.statusCode !== 401) throw new Error(poll.body);
});

afterAll(async () => {
  await Promise.all([listeners.management.close(), listeners.metrics.close(), api.close()]);
});

function headersOf(name: string): Record<string, string> {
  return keys[name] === undefined ? {} : { 'api-key': keys[name] };
}

type Send = (headers: Record<string, string>) => Promise<{ statusCode: number }>;

let samples = 0;

/** No key, and a rotating sixth of the credentials. */
function sample(): string[] {
  samples += 1;
  return EVERYONE.filter((name, at) => name === 'none' || (at + samples) % 6 === 0);
}

async function expectOnly(
  allowed: readonly string[],
  what: string,
  send: Send,
  names = EVERYONE,
): Promise<void> {
  const wrong: string[] = [];
  for (const name of names) {
    const { statusCode } = await send(headersOf(name));
    const outcome = statusCode === 401 || statusCode === 403 || statusCode >= 500 ? statusCode : 'allowed';
    const expected = allowed.includes(name) ? 'allowed' : (UNUSABLE[name] ?? 403);
    if (outcome !== expected) wrong.push(`${what} as ${name}: ${outcome}, not ${expected}`);
  }
  expect(wrong).toEqual([]);
}

function expectPost(allowed: readonly string[], url: string, body: object, names = EVERYONE): Promise<void> {
  return expectOnly(
    allowed,
    url + JSON.stringify(body),
    (headers) =>
      api.app.inject({
        method: 'POST',
        url,
        body,
        headers: { ...headers, 'qed-origin': api.node.identity.origin },
      }),
    names,
  );
}

function routesOf(app: App) {
  expect(app.policies.size).toBeGreaterThan(0);
  return [...app.policies.keys()].map((route) => {
    const [method, path] = route.split(' ') as ['GET' | 'HEAD' | 'POST', string];
    const policy = POLICIES.find(({ get, post }) =>
      ({ GET: get, HEAD: get, POST: post })[method]?.split(/\s+/).includes(path),
    );
    if (!policy) throw new Error(`${route} has no expected policy`);
    const url = path.replace(/:\w+|\*/, '0');
    // An unsupported body stops a permitted POST before it has an effect.
    const body = method === 'POST' ? { body: 'x' } : {};
    const send: Send = (headers) =>
      app.inject({ method, url, ...body, headers: { ...headers, 'content-type': 'image/png' } });
    return { route, method, url, policy, send };
  });
}

async function expectVisitorAccess({ app }: TestApi, open: readonly Group[]): Promise<void> {
  for (const { route, policy, send } of routesOf(app))
    await expectOnly(policy.group && open.includes(policy.group) ? EVERYONE : policy.allowed, route, send, [
      'none',
    ]);
  const tile = await app.inject({ url: '/tile/0/000.p/1', headers: headersOf('local') });
  expect(tile.headers['cache-control']).toMatch(open.includes('proofs') ? /^public,/ : /^private,/);
}

it('opens every route of a log without keys', () =>
  withApi({}, async ({ app }) => {
    for (const { route, send } of routesOf(app)) await expectOnly(EVERYONE, route, send, ['none']);
  }));

it.each(['logged keys', 'tenants'])('serves proofs to visitors only until the log has %s', (cause) =>
  withApi({ api: { access: administrators('root') } }, async (own) => {
    await postAs(own, 'root', '/events', { event: 'a' });
    await expectVisitorAccess(own, ['snapshots', 'offsets', 'proofs']);
    if (cause === 'tenants') await postAs(own, 'root', '/events', { event: 'a', tenant: 'acme' });
    else await createKey(own, 'app', ['read']);
    await expectVisitorAccess(own, ['snapshots']);
    expect((await own.app.inject('/events')).body).toContain(`the log has ${cause}`);
  }),
);

it('serves no entries to visitors while the node may lack the first logged key', () =>
  withApi({ api: { access: administrators('root') } }, async ({ app, node }) => {
    await node.writer.add({ key: undefined, eventDigests: new Uint8Array(32) });
    Object.assign(node, { isCatchingUp: () => true });
    expect((await app.inject('/tile/entries/000')).statusCode).toBe(503);
    expect((await app.inject({ url: '/events', headers: headersOf('local') })).statusCode).toBe(200);
  }));

describe.each<[string, Partial<Access>, Group[]]>([
  ['an embedded log', { readsNeedKey: true }, []],
  ['--public-proofs', { publicProofs: true }, ['snapshots', 'proofs']],
  ['the default', {}, ['snapshots']],
])('with %s', (mode, given, open) => {
  const isDefault = mode === 'the default';
  beforeAll(() => void (settings = given));

  it.each(['api', 'management', 'metrics'] as const)(
    'enforces the policy of every %s route',
    async (name) => {
      for (const { route, method, policy, send } of routesOf(listeners[name])) {
        const allowed = policy.group && open.includes(policy.group) ? EVERYONE : policy.allowed;
        // Each restricted route gets all credentials once; its variants get a sample.
        const isVariant = !isDefault || method === 'HEAD' || allowed === EVERYONE;
        await expectOnly(allowed, route, send, isVariant ? sample() : EVERYONE);
      }
    },
  );

  it('authorizes every selector of a chain query', async () => {
    const expectQuery = (allowed: readonly string[], body: object) =>
      expectPost(allowed, '/proofs/label', body, isDefault ? EVERYONE : sample());
    const acme = [...AUDITORS, 'application', 'acme', 'acme-token'];
    for (const kind of [undefined, KIND.erasure, KIND.retention, KIND.rules]) {
      const readers = kind === KIND.rules ? [...acme, 'label-token'] : acme;
      await expectQuery(readers, { tenant: 'acme', kind });
      await expectQuery([...readers, 'globex', 'default-token'], { kind });
    }
    await expectQuery([...acme, 'label-token'], { tenant: 'acme', label: 'id:a' });
    await expectQuery(acme, { tenant: 'acme', chains: [{ label: 'id:a' }, { label: 'b' }] });
    // The tenant has events without the rule "id", so the label token gets no proof of absence.
    await postAs(api, 'root', '/events', { event: '{"id":"a"}', tenant: 'acme' });
    for (const label of ['qed:unindexed:id', 'qed:unparsed', 'qed:unindexed:other'])
      await expectQuery(acme, { tenant: 'acme', label });
    await expectQuery([...AUDITORS, 'application', 'append', 'erase'], { kind: KIND['tenant-secret'] });
    for (const kind of Object.values(KIND).filter((one) => !isTenantKind(one))) {
      const readers = kind === KIND['tenant-secret'] ? [...AUDITORS, 'application'] : AUDITORS;
      await expectQuery(readers, { chains: [{ label: 'id:a' }, { kind }] });
    }
    await expectQuery(AUDITORS, { chains: [{ kind: KIND.retention, tenantId: '01'.repeat(16) }] });
  });

  it.each(['/search', '/search/stats'])('authorizes the tenant of %s', async (path) => {
    const expectSearch = (allowed: readonly string[], tenant: string) =>
      expectPost(allowed, path, { tenant }, isDefault ? EVERYONE : sample());
    await expectSearch([...AUDITORS, 'application', 'acme', 'acme-token', 'label-token'], 'acme');
    await expectSearch([...AUDITORS, 'application', 'default-token'], '');
  });

  it('lists headers and payloads only for unbound readers', async () => {
    for (const url of ['/events?detail=headers', '/events?detail=payloads', '/events/9999'])
      await expectOnly(AUDITORS, url, (headers) => api.app.inject({ url, headers }));
  });
});

/** Who may use a route in public: only confined credentials, and no more than in private. */
function allowedInPublic(route: string, allowed: readonly string[]): readonly string[] {
  if (allowed === EVERYONE) return EVERYONE;
  const confined = ['application', 'acme', 'globex', ...TOKENS];
  const isComparison = / \/(snapshots\/(latest|:version)|proofs\/incremental)$/.test(route);
  return [
    ...allowed.filter((name) => confined.includes(name)),
    ...(isComparison ? Object.keys(UNUSABLE) : []),
  ];
}

it('serves only the public routes on the public listener, and only to confined credentials', async () => {
  const address = await listenPublicly(listeners.api);
  const served: string[] = [];
  for (const { route, method, url, policy } of Object.values(listeners).flatMap(routesOf)) {
    const send = (headers: Record<string, string>) =>
      sendRaw(address, url, { method, headers: { ...headers, 'content-type': 'image/png' } });
    if (PUBLIC_ROUTES.has(route.replace('HEAD', 'GET'))) {
      served.push(route);
      await expectOnly(
        allowedInPublic(route, policy.allowed),
        route,
        send,
        method === 'HEAD' ? sample() : EVERYONE,
      );
      continue;
    }
    for (const name of new Set(['local', 'application', ...sample()])) {
      const { statusCode, body } = await send(headersOf(name));
      const isRefused = statusCode === 404 && (method === 'HEAD' || body.includes('the public address'));
      expect([route, name, isRefused]).toEqual([route, name, true]);
    }
  }
  expect(served).toEqual(expect.arrayContaining(['POST /retention', 'HEAD /search']));
});

it('accepts only confined credentials with the mark of a proxy, and gives them no more', async () => {
  for (const { route, method, policy, send } of routesOf(listeners.api)) {
    const allowed = allowedInPublic(route, policy.allowed);
    const sendMarked: Send = (headers) => send({ ...headers, 'qed-public-client': '203.0.113.1' });
    const isVariant = method === 'HEAD' || allowed === EVERYONE;
    await expectOnly(allowed, route, sendMarked, isVariant ? sample() : EVERYONE);
  }
});

it('rejects actions for another tenant', async () => {
  const event = { event: 'a', tenant: 'acme' };
  await expectPost([...WRITERS, 'acme'], '/events', event);
  await expectPost([...WRITERS, 'acme'], '/events/bulk', { events: ['b', event] });
  await expectPost([...ADMINS, 'erase', 'acme'], '/erasures', {
    ranges: [[0, 0]],
    reason: 'r',
    tenant: 'acme',
  });
  await expectPost([...ADMINS, 'read', 'application', 'acme'], '/tokens', { tenant: 'acme', ttlSeconds: 60 });
  await expectPost([...AUDITORS, 'application', 'acme', 'acme-token', 'label-token'], '/suggestions/labels', {
    tenant: 'acme',
  });
  await expectPost(['local'], '/keys/confirm', { name: 'read' });
});

it('defaults every write of a bound key to its tenant', async () => {
  const secret = 'a'.repeat(32);
  const binary = { 'content-type': 'application/octet-stream' };
  const gateway = { 'qed-gateway': '32768', 'qed-gateway-secret': secret, 'qed-gateway-offset': '0' };
  const logRecords = [{ body: { stringValue: 'a' } }];
  await postAs(api, keys['acme']!, '/gateways/32768/claim', { secret, offset: 0 });
  for (const [url, body, headers] of [
    ['/events', { event: 'a' }],
    ['/events/bulk', { events: ['a'] }],
    ['/events/bulk', { events: ['a'] }, gateway],
    ['/events/multi', { requests: [{ idempotencyKey: 'a', event: { event: 'a' } }] }],
    ['/events/bulk/digests', Buffer.alloc(32), binary],
    ['/ingest', Buffer.from('a'), binary],
    ['/add', Buffer.from('a'), binary],
    ['/v1/logs', { resourceLogs: [{ scopeLogs: [{ logRecords }] }] }],
    ['/erasures', { ranges: [[0, 0]], reason: 'r' }],
  ] as const) {
    const version = api.node.reader.version! + 1;
    await postAs(api, keys['acme']!, url, body, headers);
    const { proof } = await api.node.reader.chain({
      tenant: 'acme',
      kind: url === '/erasures' ? KIND.erasure : undefined,
    });
    expect([url, proof.heads[0]?.version]).toEqual([url, version]);
  }
  await expectPost([...ADMINS, 'append', 'acme'], '/gateways/32768/receipt', { secret, offset: 0, limit: 1 });
});
