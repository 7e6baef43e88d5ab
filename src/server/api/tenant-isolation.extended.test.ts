// Tenant A and an anonymous caller fetch all they can, and must learn no text of tenant B. The
// operator runs the same attacks as a positive control. Gossip carries the list at /snapshots.
import { join } from 'node:path';
import { z } from 'zod';
import { decodings } from '../../../testutils/fixtures/decodings.ts';
import { OPERATOR_KEY, withTestCluster } from '../../../testutils/fixtures/servers.ts';
import { until } from '../../../testutils/fixtures/wait-until.ts';
import { fieldOf } from '../../core/base/json.ts';
import { nativeDigest, nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { singleKey } from '../http-toolkit/auth.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { indexKey, labelDigest } from '../../core/protocol/labels.ts';
import { rulesEvent } from '../../core/protocol/system-events/label-rules.ts';
import { blind, tenantFromSecret, tenantIdOf, type Tenant } from '../../core/protocol/tenant.ts';
import { randomSeed } from '../state/request.ts';
import { type Server } from './server.ts';

/** Alphanumeric, so that JSON, URL and HTML escaping leave them unchanged. */
const textsOf = (id: string) => ({
  tenant: `tenantOf${id}`,
  event: `payloadOf${id}`,
  label: `labelOf${id}`,
  derived: `derivedOf${id}`,
  reason: `reasonOf${id}`,
  writer: `writerOf${id}`,
});
type Texts = ReturnType<typeof textsOf>;
const A = textsOf('Alpha');
const B = textsOf('Bravo');
const ABSENT = textsOf('Delta');
const UNBLINDED = 'an event of the default tenant';
const IDEMPOTENT = { 'idempotency-key': '2'.repeat(32) };
const GATEWAY_SECRET = '1'.repeat(32);
const UNDOCUMENTED = ['/', '/docs', '/openapi.json', '/metrics', '/trace', '/members', '/alerts', '/status'];

type Caller = ReturnType<typeof callerOf>;
type Probe = readonly [path: string, body?: object | undefined, headers?: Record<string, string>];

function callerOf({ addresses, node }: Server, key?: string, address = addresses.httpAddr) {
  return async (...[path, body, headers]: Probe) => {
    const response = await fetch(`http://${address}${path}`, {
      headers: {
        'content-type': 'application/json',
        'qed-origin': node.identity.origin,
        ...(key && { 'api-key': key }),
        ...headers,
      },
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    });
    const text = Buffer.from(await response.arrayBuffer()).toString('latin1');
    return { status: response.status, text, headers: [...response.headers].join('\n') };
  };
}

async function ok(call: Caller, ...probe: Probe): Promise<unknown> {
  const { status, text } = await call(...probe);
  if (status >= 300) throw new Error(`${probe[0]}: ${text}`);
  return JSON.parse(text);
}

/** Interleaves both tenants in shared batches. Returns the credentials of the attackers. */
async function populate(server: Server): Promise<(string | undefined)[]> {
  const operator = callerOf(server, OPERATOR_KEY);
  const keys: string[] = [];
  for (const { tenant, writer, event, label, derived, reason } of [A, B]) {
    const created = await ok(operator, '/keys', {
      name: writer,
      scopes: ['append', 'read', 'erase'],
      tenant,
    });
    keys.push(String(fieldOf(created, 'key')));
    const own = callerOf(server, keys.at(-1));
    const rules = [{ name: 'user', pointer: '/user', type: 'value' as const }];
    await server.node.writer.addSystemEvent(rulesEvent, { rules, tenant, salt: randomSeed() }, '', tenant);
    await ok(operator, '/retention', { tenant, lifetimeMs: 86_400_000 });
    const mixed = [A, B].map((one) => ({
      event: one.event,
      tenant: one.tenant,
      labels: [one.label, 'common'],
    }));
    await ok(operator, '/events/bulk', { events: mixed });
    // Also names events of the other tenant, whose pages must not include this erasure.
    await ok(own, '/erasures', { ranges: [[0, server.node.reader.version]], reason });
    const events = [{ event, labels: [label, 'common'] }, { event: JSON.stringify({ user: derived }) }];
    await ok(own, '/events/bulk', { events }, tenant === B.tenant ? IDEMPOTENT : {});
  }
  const victim = callerOf(server, keys[1]);
  // Fills the directories.
  await ok(victim, '/suggestions/labels', {});
  await ok(operator, '/suggestions/tenants', {});
  await ok(victim, '/gateways/32768/claim', { secret: GATEWAY_SECRET, offset: 0 });
  const gateway = { 'qed-gateway': '32768', 'qed-gateway-secret': GATEWAY_SECRET, 'qed-gateway-offset': '0' };
  await ok(victim, '/events/bulk', { events: [B.event] }, gateway);
  // Reads and errors could leave their parameters in metrics.
  await ok(victim, '/proofs/label', { label: B.label });
  await victim(`/${B.tenant}?label=${B.label}`);
  await ok(operator, '/events', { event: UNBLINDED });
  const isPublished = async () =>
    (await operator('/snapshots')).text.includes(`"version":${server.node.reader.version}`);
  await until('the last snapshot is published', isPublished);
  const token = await ok(operator, '/tokens', { tenant: A.tenant, label: 'common', ttlSeconds: 600 });
  return [undefined, keys[0], String(fieldOf(token, 'token'))];
}

function withTenants(work: (server: Server, attackers: (string | undefined)[]) => Promise<void>) {
  return withTestCluster(async (cluster) => {
    // Named tenants must stay confidential even if entries are public.
    const access = () => ({ keys: [singleKey(OPERATOR_KEY)], publicProofs: true });
    const server = await cluster.start('a', { access, tracePath: join(cluster.path, 'trace') });
    await work(server, await populate(server));
  });
}

/** Requests that contain no text of B, so any such text in a response is a leak. */
function probesUpTo(last: number): Probe[] {
  const versions = Array.from({ length: last + 1 }, (_, version) => version);
  const tiles = ['0', 'entries'].map((level) => `/tile/${level}/000.p/${last + 1}`);
  return [
    ...[...tiles, '/private/headers/000/0', '/private/payloads/000/0'].map((path): Probe => [path]),
    ...['', '&detail=headers', '&detail=payloads'].map((detail): Probe => [`/events?from=0${detail}`]),
    ...versions.flatMap((version): Probe[] => [
      [`/events/${version}`],
      ['/proofs/label', { label: 'common', from: version, to: version }],
      ['/proofs/label', { label: 'common', at: last, head: version }],
    ]),
    ...Object.values(KIND).flatMap((kind): Probe[] => [
      ['/proofs/label', kind === KIND.client ? {} : { kind }],
      ['/proofs/label', { chains: [{ kind: KIND.retention }, { kind }], read: 1 }],
    ]),
    ['/proofs/label', { chains: Array.from({ length: 64 }, (_, i) => ({ label: `neighbour${i}` })) }],
    ['/proofs/label', { label: 'gateway:1' }],
    ...[{}, { tenant: '' }, { q: 'label:common OR NOT usr:*' }].flatMap((scope): Probe[] => [
      ['/search', { ...scope, proofs: true }],
      ['/search/stats', { ...scope, by: ['user', 'message'], fields: true }],
    ]),
    [
      '/proofs/membership/bulk',
      { eventDigests: versions.map((i) => Buffer.from(nativeDigest(`${i}`)).toString('hex')) },
    ],
    ['/suggestions/labels', { limit: 100 }],
    ['/suggestions/tenants', { limit: 100 }],
    ['/proofs/incremental', { start: 0, end: last }],
    ['/gateways/32768/receipt', { secret: GATEWAY_SECRET, offset: 0, limit: 1 }],
    ['/events/bulk', { events: ['retry'] }, IDEMPOTENT],
    ['/erasures', { ranges: [[0, last]], reason: 'probe' }],
  ];
}

/** Sends every documented route to every listener, and then the probes. */
async function collect(server: Server, keys: readonly (string | undefined)[]): Promise<string[]> {
  const { httpAddr, mgmtAddr, metricsAddr } = server.addresses;
  const { paths } = z
    .object({ paths: z.record(z.string(), z.object({ get: z.unknown().optional() })) })
    .parse(await ok(callerOf(server), '/openapi.json'));
  const routes = [
    ...UNDOCUMENTED.map((path): Probe => [path]),
    ...Object.entries(paths).map(([path, { get }]): Probe => [
      path.replaceAll(/\{.*?\}/g, '1'),
      get ? undefined : [],
    ]),
  ];
  const texts: string[] = [];
  const missing = new Set<string>();
  for (const key of keys)
    for (const address of key === OPERATOR_KEY ? [httpAddr] : [metricsAddr, mgmtAddr, httpAddr])
      for (const probe of [
        ...routes,
        ...(address === httpAddr ? probesUpTo(server.node.reader.version!) : []),
      ]) {
        const url = `${address}${probe[0]}`;
        if (missing.has(url)) continue;
        const { status, text, headers } = await callerOf(server, key, address)(...probe);
        if (status === 404 && address !== httpAddr) missing.add(url);
        // A throttled or failed request would make the test vacuous.
        if (status === 429 || status >= 500) throw new Error(`${probe[0]}: ${text}`);
        texts.push(text, headers);
      }
  return texts;
}

/** What an attacker computes from correct guesses, with a tenant key or with none. */
function digestsOfB(tenant: Tenant | undefined, tenantId: Uint8Array): Record<string, Uint8Array> {
  return Object.fromEntries(
    Object.entries({ ...B, derived: `user:${B.derived}` }).flatMap(([name, text]) => {
      const digest = labelDigest(hash, text, tenant);
      return [
        [`digest of ${name}`, blind(hash, nativeDigest(text), tenant).subarray(0, 16)],
        [`label digest of ${name}`, digest],
        [`index key of ${name}`, indexKey(hash, { kind: KIND.client, tenantId, labelDigest: digest })],
      ] as const;
    }),
  );
}

const foundIn = (seen: Buffer, needles: Record<string, string | Uint8Array>): string[] =>
  Object.keys(needles).filter((name) => seen.includes(Buffer.from(needles[name]!)));

/** Proof paths depend on the guess, so successful responses are reduced to their result. */
async function guess(call: Caller, { tenant, label, event, writer }: Texts): Promise<string[]> {
  const probes: Probe[] = [
    ['/proofs/membership', { event }],
    ['/proofs/label', { label }],
    ['/proofs/label', { tenant, label }],
    ['/proofs/label', { tenant, label: 'common' }],
    ...[KIND.erasure, KIND.retention, KIND.rules, KIND['tenant-secret']].map((kind): Probe => [
      '/proofs/label',
      { tenant, kind },
    ]),
    ['/search', { q: `${event} OR label:${label}`, limit: 1 }],
    ['/search/stats', { q: `${event} OR label:${label}` }],
    ['/search', { tenant }],
    ['/search/stats', { tenant }],
    ['/suggestions/labels', { text: label }],
    ['/suggestions/labels', { tenant }],
    ['/suggestions/tenants', { text: tenant }],
    ['/tokens', { tenant, ttlSeconds: 60 }],
    ['/events', { tenant, event: 'guess' }],
    ['/erasures', { tenant, ranges: [[0, 0]], reason: 'guess' }],
    ['/retention', { tenant, hold: false }],
    [`/keys/${writer}/rotate`, {}],
  ];
  const results: string[] = [];
  for (const probe of probes) {
    const { status, text } = await call(...probe);
    const json: unknown = JSON.parse(text);
    const fields = [
      'code',
      'message',
      'error',
      'detail',
      'hint',
      'exists',
      'heads',
      'names',
      'count',
      'unsearched',
      'next',
    ].map((name) => fieldOf(json, name));
    // Any proof under a guessed name links that name to a leaf of the index.
    const isLinked = status < 300 && fieldOf(probe[1], 'tenant') !== undefined;
    results.push(JSON.stringify([status, isLinked && tenant, fields]));
  }
  return results;
}

it('finds a secret in nested encodings at any alignment', () => {
  for (const prefix of ['', 'a', 'ab', 'abc'])
    for (const outer of ['hex', 'base64', 'base64url'] as const) {
      const text = prefix + Buffer.from(Buffer.from(prefix + B.label).toString('base64')).toString(outer);
      expect(foundIn(decodings([text]), B)).toEqual(['label']);
    }
});

it('reveals no text, key or guessable digest of another tenant on any listener', () =>
  withTenants(async (server, attackers) => {
    const secret = server.node.reader.view.tenantSecret!;
    const a = tenantFromSecret(hash, secret, A.tenant);
    const b = tenantFromSecret(hash, secret, B.tenant);
    const hidden = { ...B, secret, key: b.key, id: b.id };
    const seen = decodings(await collect(server, attackers));

    expect(foundIn(seen, hidden)).toEqual([]);
    for (const known of [undefined, a])
      for (const id of [tenantIdOf(known), b.id]) expect(foundIn(seen, digestsOfB(known, id))).toEqual([]);

    const visible = { ...A, unblinded: nativeDigest(UNBLINDED), metrics: 'qed_ready 1' };
    expect(foundIn(seen, visible)).toEqual(Object.keys(visible));
    expect(foundIn(seen, digestsOfB(b, b.id))).toContain('digest of event');
    const all = decodings(await collect(server, [OPERATOR_KEY]));
    expect(foundIn(all, hidden)).toEqual(Object.keys(hidden));
  }));

it("shows an application's key the tenant that it names, and neither the name nor the ID of another", () =>
  withTenants(async (server) => {
    const operator = callerOf(server, OPERATOR_KEY);
    const key = String(
      fieldOf(await ok(operator, '/keys', { name: 'shop', scopes: ['application'] }), 'key'),
    );
    const call = callerOf(server, key);
    const { id } = tenantFromSecret(hash, server.node.reader.view.tenantSecret!, B.tenant);
    const texts = await collect(server, [key]);
    for (const [path, body] of probesUpTo(server.node.reader.version!))
      if (body) texts.push((await call(path, { ...body, tenant: A.tenant })).text);
    for (const kind of [KIND.retention, KIND.rules]) {
      const byId = { chains: [{ kind, tenantId: Buffer.from(id).toString('hex') }] };
      expect((await call('/proofs/label', byId)).status).toBe(403);
    }
    const seen = decodings(texts);
    expect(foundIn(seen, { ...B, id })).toEqual([]);
    expect(foundIn(seen, A)).toEqual(Object.keys(A));
  }));

it('responds alike to correct and wrong guesses about another tenant', () =>
  withTenants(async (server, attackers) => {
    for (const call of attackers.map((key) => callerOf(server, key)))
      expect(await guess(call, B)).toEqual(await guess(call, ABSENT));

    const anonymous = callerOf(server);
    const own = callerOf(server, attackers[1]);
    expect(await guess(anonymous, { ...ABSENT, event: UNBLINDED })).not.toEqual(
      await guess(anonymous, ABSENT),
    );
    for (const part of ['label', 'tenant'] as const)
      expect(await guess(own, { ...ABSENT, [part]: A[part] })).not.toEqual(await guess(own, ABSENT));
  }));
