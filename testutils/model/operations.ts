// Each operation changes the deployment and the model, and compares their results.
import assert from 'node:assert/strict';
import { eraseCommand } from '../../cmd/erase/erase.ts';
import { retentionCommand } from '../../cmd/retention/retention.ts';
import { fieldOf } from '../../src/core/base/json.ts';
import { createGateway } from '../../src/delivery/gateway/gateway.ts';
import { OPERATOR_KEY } from '../fixtures/servers.ts';
import { runCommand } from '../fixtures/run-client.ts';
import { until } from '../fixtures/wait-until.ts';
import { anyNode, LABELS, TENANTS, WRITER, type Context } from './context.ts';
import { EVICTING, NODES, SEGMENT_LENGTH, send, TIMEOUT_MS } from './deployment.ts';
import { changeKeys, checkKeys } from './key-operations.ts';
import { type ClientEvent, type Policy, type Tenant } from './model.ts';
import { type CommandNode } from '../../cmd/cli/command.ts';
import { assertSame } from './assert-same.ts';

export interface Operation {
  readonly run: (context: Context) => Promise<void> | void;
  /** Occurrences in each round. */
  readonly count: number;
  /** Also runs while a node is down. */
  readonly whileDegraded?: true;
}

export const OPERATIONS: readonly Operation[] = [
  { run: changeKeys, count: 1, whileDegraded: true },
  { run: append, count: 3, whileDegraded: true },
  { run: appendIfAbsent, count: 1, whileDegraded: true },
  { run: erase, count: 2, whileDegraded: true },
  { run: eraseByQuery, count: 1, whileDegraded: true },
  { run: setRetention, count: 2, whileDegraded: true },
  { run: raiseLifetime, count: 2 },
  { run: lowerLifetime, count: 1, whileDegraded: true },
  { run: advanceClock, count: 1 },
  { run: deliver, count: 1 },
  { run: catchUp, count: 1 },
  { run: restart, count: 1 },
  { run: restore, count: 1 },
];

function runAdmin(context: Context, command: CommandNode, line: string, tenant: Tenant) {
  const args = [...line.split(' '), ...(tenant === undefined ? [] : ['--tenant', tenant])];
  context.trace(`  qed ${args.join(' ')}`);
  return runCommand(command, [...args, '-k', OPERATOR_KEY, '-e', context.deployment.url(anyNode(context))]);
}

/** Payloads repeat, within and across tenants. */
function randomEvents({ random }: Context, length: number, isStored = true): ClientEvent[] {
  return Array.from({ length }, () => ({
    text: JSON.stringify({ order: random.below(200) }),
    tenant: random.pick(TENANTS),
    labels: LABELS.filter(() => random.chance(0.35)),
    isStored,
    writer: WRITER,
  }));
}

export async function append(context: Context, count?: number): Promise<void> {
  const { random, model, deployment } = context;
  const isStored = count !== undefined || random.chance(0.8);
  const key = random.pick([
    undefined,
    ...model.keys.having('active').filter(({ scopes }) => scopes.includes('append')),
  ]);
  const events = randomEvents(context, count ?? random.pick([1, 1, 3, 8, 20, 130]), isStored).map(
    (event) => ({
      ...event,
      tenant: key?.tenant ?? event.tenant,
      writer: key?.name ?? WRITER,
    }),
  );
  context.trace(`  as ${key?.name ?? WRITER}`);
  const texts = events.map(({ text }) => text);
  const options = {
    labels: events.map(({ labels }) => labels),
    tenants: events.map(({ tenant }) => tenant),
    idempotencyKey: random.bytes(16),
  };
  const expected = { versions: model.append(events), verified: true };
  // A retry through any node must append nothing.
  for (let attempts = random.pick([1, 2]); attempts > 0; attempts--) {
    const client = deployment.client(anyNode(context), key?.secret, isStored);
    const { versions, verified } = await client.addBulk(texts, options);
    assertSame({ versions, verified }, expected);
  }
}

/** Sends each event through two nodes at once. At most one of them may append it. */
async function appendIfAbsent(context: Context): Promise<void> {
  const { random, model, deployment } = context;
  const erased = random.pick(model.events.filter(({ erasure }) => erasure));
  for (const event of [erased, ...randomEvents(context, 4)]) {
    const body = { event: event.text, tenant: event.tenant, labels: event.labels, ifAbsent: true };
    const responses = await Promise.all(
      [anyNode(context), anyNode(context)].map((name) =>
        send(`${deployment.url(name)}/events`, OPERATOR_KEY, body),
      ),
    );
    const statuses = responses.map(({ status }) => status).sort((a, b) => a - b);
    assertSame(statuses, [model.appendIfAbsent(event) ? 201 : 409, 409]);
  }
}

/** Completes the open segment, so that all earlier events leave the disks of two nodes. */
export async function evict(context: Context): Promise<void> {
  const { model, deployment } = context;
  const size = model.events.length;
  await append(context, SEGMENT_LENGTH - (size % SEGMENT_LENGTH) + 1);
  for (const name of EVICTING)
    await until(
      `${name} evicts version ${size}`,
      () => deployment.server(name).node.reader.isEvicted(size),
      TIMEOUT_MS,
    );
  for (const name of deployment.running)
    if (!EVICTING.includes(name)) await deployment.untilColumnsBuilt(name);
}

export async function erase(context: Context): Promise<void> {
  const { random, model } = context;
  const first = random.pick(model.events);
  const tenant = random.chance(0.8) ? first.tenant : random.pick(TENANTS);
  const versions = model.events
    .slice(first.version, first.version + random.pick([1, 4, 30]))
    .map(({ version }) => version);
  const reason = `request-${model.events.length}`;
  const line = `erase --version ${first.version}-${versions.at(-1)} --reason ${reason}`;
  const { exitCode, out, err } = await runAdmin(context, eraseCommand, line, tenant);
  const expected = model.erase(versions, reason, WRITER, tenant);
  if (expected === 'not sent') assert.match(err, /has no client event/);
  else if (expected === 'rejected') assert.match(err, /hold|minimum age/);
  else assert.match(out + err, /is in the archive/);
  assert.equal(exitCode === 0, expected === 'erased', out + err);
}

/** Erases one payload wherever it repeats in its tenant, by a complete or a quick search. */
async function eraseByQuery(context: Context): Promise<void> {
  const { random, model, deployment } = context;
  const stored = model.events.filter((one) => one.kind === 'client' && one.isStored && !one.erasure);
  if (stored.length === 0) return;
  const { text, tenant } = random.pick(stored);
  const quick = random.chance(0.5);
  const query = `order=${String(fieldOf(JSON.parse(text), 'order'))}`;
  context.trace(`  erase ${query} in ${tenant}${quick ? ', quickly' : ''}`);
  const client = deployment.client(anyNode(context));
  const preview = await client.previewErasure(query, { tenant: tenant ?? null, quick });
  const matching = stored.filter((one) => one.text === text && one.tenant === tenant);
  // No query finds an expired payload once it is deleted.
  const kept = matching.filter(({ mayBeDeleted }) => !mayBeDeleted);
  assert(preview.matches >= kept.length, `${preview.matches} of ${kept.length} matches were found`);
  const versions = preview.versions.get(tenant) ?? [];
  const others = versions.filter((version) => !matching.includes(model.events[version]!));
  assertSame([others, versions.length], [[], preview.erasable]);
  const { erased, verdict } = await preview.run({ reason: 'requested' });
  if (erased > 0) assertSame(model.erase(versions, 'requested', WRITER, tenant), 'erased');
  const success = quick ? 'partial' : 'verified';
  assertSame([erased, verdict.status], [versions.length, preview.blocked.size > 0 ? 'incomplete' : success]);
}

/** Changes different settings concurrently, which the node must merge. */
async function setRetention(context: Context): Promise<void> {
  const { random, model } = context;
  const tenant = random.pick([undefined, ...TENANTS]);
  const lifetime = random.pick([0, 1, 1, 3]);
  const minimumAge = random.pick([0, 0, 0, 0, 1, 3]);
  const hold = random.chance(0.3);
  const settings: [Partial<Policy>, string][] = [
    [{ lifetime }, `--lifetime ${lifetime ? `${lifetime}d` : 'forever'} --yes`],
    [{ hold }, hold ? '--hold' : '--no-hold'],
    [{ minimumAge }, `--minimum-age ${minimumAge ? `${minimumAge}d` : 0}`],
  ];
  const changes = settings.filter(() => random.chance(0.7));
  const results = await Promise.all(
    changes.map(([, flags]) => runAdmin(context, retentionCommand, `retention set ${flags}`, tenant)),
  );
  for (const { exitCode, err } of results) assert.equal(exitCode, 0, err);
  // The order matters: a longer lifetime continues a hold only if that is lifted afterwards.
  const logged = changes.map(([change], at) => ({
    change,
    version: Number(/event (\d+)/.exec(results[at]!.out)![1]),
  }));
  for (const { change } of logged.toSorted((a, b) => a.version - b.version))
    model.setPolicy(change, WRITER, tenant);
}

async function setLifetime(context: Context, lifetime: number, tenant: Tenant): Promise<void> {
  const line = `retention set --lifetime ${lifetime ? `${lifetime}d` : 'forever'}`;
  if (context.model.needsConfirmation(tenant, lifetime))
    assert.match((await runAdmin(context, retentionCommand, line, tenant)).err, /add --yes/);
  const { exitCode, err } = await runAdmin(context, retentionCommand, `${line} --yes`, tenant);
  assert.equal(exitCode, 0, err);
  context.model.setPolicy({ lifetime }, WRITER, tenant);
}

/** Leaves the next operations with events that only a longer lifetime keeps. */
async function raiseLifetime(context: Context): Promise<void> {
  const { random, model } = context;
  const tenant = random.pick(TENANTS);
  await setLifetime(context, 1, tenant);
  const first = model.events.length;
  while (!model.events.slice(first).some((one) => one.tenant === tenant && one.lifetime > 0))
    await append(context);
  await setLifetime(context, random.pick([0, 5, 9]), tenant);
  model.advance(2);
}

/** Shortens or ends the extension of a tenant that has one. */
function lowerLifetime(context: Context): Promise<void> {
  const { random, model } = context;
  const tenant = TENANTS.find((one) => model.keepUntil(one) > model.day);
  return setLifetime(context, random.pick([1, 3]), tenant);
}

function advanceClock({ random, model }: Context): void {
  model.advance(random.pick([2, 2, 4, 8]));
}

/** Reopens one of two spools, which must resume at its offset. */
async function deliver(context: Context): Promise<void> {
  const { random, model, deployment } = context;
  const range = random.below(2);
  const label = `gateway:${range}`;
  const events = randomEvents(context, 1 + random.below(5));
  const gateway = await createGateway({
    to: [deployment.url(anyNode(context))],
    spool: deployment.path(`spool${range}`),
    range,
    apiKey: OPERATOR_KEY,
    trust: deployment.trust,
  });
  try {
    for (const { text, labels, tenant } of events) await gateway.add(text, { labels, tenant });
    await until('the gateway has delivered', () => gateway.status().waiting === 0, TIMEOUT_MS);
  } finally {
    context.trace(`  ${JSON.stringify(gateway.status())}`);
    await gateway.close();
  }
  const writer = `${WRITER}@${label}`;
  if (!model.events.some((event) => event.writer === writer)) model.appendSystem('gateway-claim', WRITER);
  model.append(events.map((event) => ({ ...event, labels: [...event.labels, label], writer })));
}

/** An erasure purges the replicated log, which forces the returning node to replay from a peer. */
async function catchUp(context: Context): Promise<void> {
  const name = anyNode(context);
  await context.deployment.stop(name);
  for (const { run, whileDegraded } of OPERATIONS) if (whileDegraded) await run(context);
  await context.deployment.start(name);
  await until(
    `${name} catches up`,
    () => context.deployment.server(name).node.reader.version === context.model.events.length - 1,
    TIMEOUT_MS,
  );
  await checkKeys(context, name);
}

async function restart(context: Context): Promise<void> {
  const names = context.random.chance(0.3) ? NODES : [anyNode(context)];
  context.trace(`  ${names.join(', ')}`);
  await context.deployment.stop(...names);
  await context.deployment.start(...names);
}

/** Replaces the cluster from its archive. That suspends the keys, and two nodes join. */
async function restore({ deployment, model }: Context): Promise<void> {
  await deployment.untilArchived(model.events.length);
  await deployment.bootstrap();
  model.appendSystem('recovery', '');
  // Tokens depend on the signing key, which a recovery replaces.
  model.keys.endTokens();
  if (model.keys.change('active', 'suspended')) model.appendSystem('credential', '');
  if (deployment.isEmbedded) for (let i = 1; i < NODES.length; i++) model.appendSystem('membership', WRITER);
}
