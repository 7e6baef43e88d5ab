// Each query reads through the verifying SDK, with random parameters, and compares with the model.
import assert from 'node:assert/strict';
import { type Client } from '../../src/client/client.ts';
import { type LoggedEvent } from '../../src/core/verify/logged-event.ts';
import { isTenantKind, KIND, kindName } from '../../src/core/protocol/entry-kinds.ts';
import { readPolicies } from '../../src/client/admin/retention-policies.ts';
import { nodeSearch } from '../fixtures/node-search.ts';
import { OPERATOR_KEY } from '../fixtures/servers.ts';
import { NATIVE } from '../fixtures/signed-log.ts';
import { anyNode, LABELS, TENANTS, type Context } from './context.ts';
import { type NodeName } from './deployment.ts';
import { httpStatusOf } from './keys.ts';
import { DAY_MS, type ModelEvent, type Tenant } from './model.ts';
import { verifyFile } from '../../src/client/verify-file.ts';
import { assertSame } from './assert-same.ts';

type Query = (context: Context, client: Client, node: NodeName) => Promise<void>;

export const QUERIES: readonly Query[] = [
  list,
  event,
  findLabels,
  findSystem,
  search,
  searchOnNode,
  memberships,
  exportRange,
  policy,
  head,
];

function statusOf(
  { model }: Context,
  expected: ModelEvent,
  actual: LoggedEvent,
): LoggedEvent['payloadStatus'] {
  // Lists omit the secret.
  if (expected.kind === 'tenant-secret' && actual.payloadStatus === 'not-requested') return 'not-requested';
  if (!expected.isStored) return 'not-stored';
  if (expected.erasure) return 'erased';
  const isDeleted = model.mustBeDeleted(expected) || (expected.mayBeDeleted && !actual.payload);
  return isDeleted ? 'expired' : 'present';
}

function compareEvent(context: Context, actual: LoggedEvent, expected: ModelEvent, searched?: Tenant): void {
  const { version, kind, day, lifetime, writer, erasure, text, labels, tenant } = expected;
  const payloadStatus = statusOf(context, expected, actual);
  const withDay = <T extends { time: number }>({ time, ...rest }: T) => ({
    ...rest,
    day: Math.floor((time - context.epoch) / DAY_MS),
  });
  assertSame(
    {
      version: actual.version,
      kind: kindName(actual.kind),
      day: withDay(actual).day,
      lifetime: actual.expiresAt && (actual.expiresAt - actual.time) / DAY_MS,
      writer: actual.writer,
      erasure: actual.erasure && withDay(actual.erasure),
      payloadStatus: actual.payloadStatus,
      verified: actual.verified,
    },
    { version, kind, day, lifetime, writer, erasure, payloadStatus, verified: true },
  );
  if (kind !== 'client') return;
  // Without a payload, only a search that names the tenant can tell it.
  assertSame(
    [version, actual.text, actual.labels ?? [], actual.tenant],
    payloadStatus === 'present' ? [version, text, labels, tenant] : [version, undefined, [], searched],
  );
}

async function compareEvents(
  context: Context,
  events: AsyncIterable<LoggedEvent>,
  expected: readonly ModelEvent[],
  searched?: Tenant,
): Promise<void> {
  let count = 0;
  for await (const actual of events) {
    const next = expected[count++] ?? assert.fail(`unexpected version ${actual.version}`);
    compareEvent(context, actual, next, searched);
  }
  assert.equal(count, expected.length);
}

function randomInterval({ random }: Context, size: number): [number, number] {
  const ends = [random.below(size), random.below(size)];
  return [Math.min(...ends), Math.max(...ends)];
}

export function list(context: Context, client: Client): Promise<void> {
  return compareEvents(context, client.list({ allTenants: true }), context.model.events);
}

async function event(context: Context, client: Client): Promise<void> {
  const expected = context.random.pick(context.model.events);
  compareEvent(context, await client.event(expected.version), expected);
}

/** No bounds, version bounds or time bounds. */
function randomBounds(context: Context) {
  const { random, model, epoch } = context;
  const [from, to] = randomInterval(context, model.events.length);
  const [first, last] = randomInterval(context, model.day + 2);
  return random.pick([
    { bounds: {}, inside: model.events },
    { bounds: { from, to }, inside: model.events.slice(from, to + 1) },
    {
      bounds: {
        loggedSince: new Date(epoch + first * DAY_MS),
        loggedUntil: new Date(epoch + (last + 1) * DAY_MS - 1),
      },
      inside: model.events.filter(({ day }) => day >= first && day <= last),
    },
  ]);
}

/** Any credential that may read the tenant. A token of an unbound key is for the default tenant. */
function readerOf({ random, model }: Context, tenant: Tenant): string | undefined {
  const readers = model.keys.issued
    .filter((one) => httpStatusOf(one) === 200 && one.key.scopes.includes('read'))
    .filter(({ key, isToken }) => key.tenant === tenant || (key.tenant === undefined && !isToken));
  return random.pick([undefined, ...readers])?.text;
}

async function findLabels(context: Context, _operator: Client, node: NodeName): Promise<void> {
  const { random, deployment } = context;
  const label = (): string => random.pick([...LABELS, ...LABELS, 'gateway:0', 'unused']);
  const clauses = Array.from({ length: random.pick([0, 1, 1, 2]) }, () =>
    Array.from({ length: 1 + random.below(2) }, label),
  );
  const { bounds, inside } = randomBounds(context);
  const tenant = random.pick(TENANTS);
  const order = random.pick(['asc', 'desc'] as const);
  const limit = random.pick([undefined, undefined, 1, 7]);
  const matches = inside
    .filter((one) => one.kind === 'client' && one.tenant === tenant)
    .filter(({ labels }) => clauses.every((clause) => clause.some((name) => labels.includes(name))));
  const client = deployment.client(node, readerOf(context, tenant));
  const found = client.findByLabel(clauses, { ...bounds, tenant: tenant ?? null, order, limit });
  await compareEvents(context, found, (order === 'asc' ? matches : matches.toReversed()).slice(0, limit));
  assert.equal(found.verdict.status, 'verified');
  // The count of several chains is proven only by a complete scan.
  if (found.count !== undefined || limit === undefined || clauses.flat().length <= 1)
    assert.equal(found.count, matches.length);
}

async function search(context: Context, client: Client): Promise<void> {
  const { random, model } = context;
  const wanted = random.pick(LABELS);
  const excluded = random.pick(LABELS);
  const tenant = random.pick(TENANTS);
  const [from, to] = randomInterval(context, model.events.length);
  const query = random.pick([
    { text: `label:"${wanted}" -label:"${excluded}"`, test: (has: boolean, lacks: boolean) => has && lacks },
    {
      text: `label:"${wanted}" OR -label:"${excluded}"`,
      test: (has: boolean, lacks: boolean) => has || lacks,
    },
  ]);
  const expected = model.events
    .slice(from, to + 1)
    .filter((one) => one.kind === 'client' && one.tenant === tenant)
    .filter(({ labels }) => query.test(labels.includes(wanted), !labels.includes(excluded)));
  const found = client.search(query.text, { from, to, tenant: tenant ?? null });
  await compareEvents(context, found, expected.toReversed(), tenant);
  assertSame([found.status.verified, found.status.unknown], [true, 0]);
  const all = model.events.slice(from, to + 1).filter(({ kind }) => kind === 'client');
  await compareEvents(context, client.search('', { from, to, order: 'asc', allTenants: true }), all);
}

/** Asks for a field without a label, which only the columns or the payloads can decide. */
async function searchOnNode(context: Context, _operator: Client, node: NodeName): Promise<void> {
  const { random, model, deployment } = context;
  const tenant = random.pick(TENANTS);
  const label = random.pick(LABELS);
  const least = random.below(200);
  const [from, to] = randomInterval(context, model.events.length);
  const key = readerOf(context, tenant) ?? OPERATOR_KEY;
  const [first, other] = [node, anyNode(context)].map((name) => nodeSearch(deployment.url(name), key));
  const asked = { q: `order>=${least} OR label:"${label}"`, tenant: tenant ?? '', from, to };
  // A cursor works on any node.
  const { events, next } = await first!.page({ ...asked, order: 'asc', limit: 3 });
  const rest = next === null ? [] : (await other!.all({ ...asked, order: 'asc', cursor: next })).events;
  const { count, unsearched } = await first!.stats(asked);

  const scope = model.events
    .slice(from, to + 1)
    .filter((one) => one.kind === 'client' && one.tenant === tenant);
  const possible = scope
    .filter((one) => one.isStored && !one.erasure && !model.mustBeDeleted(one))
    .filter(({ text, labels }) => Number(/\d+/.exec(text)) >= least || labels.includes(label));
  const found = [...events, ...rest].map(({ version, event: text }) => ({ version, text }));
  const expected = possible.filter(
    (one) => !one.mayBeDeleted || found.some(({ version }) => version === one.version),
  );
  assertSame(
    found,
    expected.map(({ version, text }) => ({ version, text })),
  );
  assert.ok(
    count >= possible.filter((one) => !one.mayBeDeleted).length && count <= possible.length,
    `count ${count}`,
  );
  assertSame(
    [unsearched.erased, unsearched.notStored, unsearched.withheld],
    [scope.filter((one) => one.erasure).length, scope.filter((one) => !one.isStored).length, 0],
  );
}

function findSystem(context: Context, client: Client): Promise<void> {
  const { random, model } = context;
  const kind = random.pick(['erasure', 'retention', 'gateway-claim', 'credential'] as const);
  const tenant = isTenantKind(KIND[kind]) ? random.pick(TENANTS) : undefined;
  const expected = model.events.filter((one) => one.kind === kind && one.tenant === tenant);
  return compareEvents(
    context,
    client.findByLabel(`qed:${kind}`, { tenant: tenant ?? null, order: 'asc' }),
    expected,
  );
}

async function memberships({ random, model }: Context, client: Client): Promise<void> {
  const tenant = random.pick(TENANTS);
  const logged = model.events.filter(({ kind }) => kind === 'client');
  const texts = [...new Set(Array.from({ length: 5 }, () => random.pick(logged).text)), 'never logged'];
  const expected = texts.map(
    (text) => logged.find((one) => one.text === text && one.tenant === tenant)?.version ?? null,
  );
  const { events } = await client.memberships(texts, { tenant: tenant ?? null });
  assertSame(
    events.map((one) => one?.version ?? null),
    expected,
  );
  assert.equal((await client.membership(texts[0]!, { tenant: tenant ?? null })).version, expected[0]);
}

async function exportRange(context: Context, client: Client): Promise<void> {
  const [from, to] = randomInterval(context, context.model.events.length);
  const expected = context.model.events.slice(from, to + 1);
  const { content } = await verifyFile(
    client.search('', { from, to, allTenants: true }).save(),
    {},
    client.trust!,
    NATIVE,
  );
  assert.ok(content.kind === 'range');
  assertSame(
    [content.eventCount, content.payloads.erased],
    [expected.length, expected.filter(({ erasure }) => erasure).length],
  );
}

async function policy({ random, model }: Context, client: Client): Promise<void> {
  const tenant = random.pick(TENANTS);
  const proven = await readPolicies(client, tenant, Date.now());
  const { lifetimeMs = 0, minimumAgeMs = 0, hold = false } = proven.policy ?? {};
  const expected = model.policy(tenant);
  assertSame(
    [lifetimeMs / DAY_MS, minimumAgeMs / DAY_MS, hold],
    [expected.lifetime, expected.minimumAge, expected.hold],
  );
}

async function head({ random, model }: Context, client: Client): Promise<void> {
  const size = model.events.length;
  const start = random.below(size);
  assert.equal((await client.snapshot()).snapshot.version, size - 1);
  assert.ok((await client.incremental(start, size - 1)).verified);
}
