// Runs shuffled rounds of operations, compares all queries with the model after each operation,
// then audits the log.
import assert from 'node:assert/strict';
import { auditCommand } from '../../cmd/audit/audit.ts';
import { reasonOf } from '../../src/core/base/errors.ts';
import { fieldOf } from '../../src/core/base/json.ts';
import { openEtcd } from '../e2e/harness/etcd.ts';
import { seededRandom } from '../fixtures/random.ts';
import { runCommand } from '../fixtures/run-client.ts';
import { OPERATOR_KEY, withTestCluster } from '../fixtures/servers.ts';
import { until } from '../fixtures/wait-until.ts';
import { anyNode, TENANTS, WRITER, type Context } from './context.ts';
import { Deployment, NODES, post, TIMEOUT_MS } from './deployment.ts';
import { checkKeys, createKey } from './key-operations.ts';
import { DAY_MS, Model } from './model.ts';
import { append, erase, evict, OPERATIONS, type Operation } from './operations.ts';
import { list, QUERIES } from './queries.ts';
import { assertSame } from './assert-same.ts';

export interface ModelRun {
  readonly seed: number;
  readonly rounds: number;
  readonly engine: 'embedded' | 'etcd';
  readonly onStep?: ((step: string) => void) | undefined;
}

/** Replaces `Date.now` until it returns, so that nodes, gateways and commands share one clock. */
export async function checkModel({ seed, rounds, engine, onStep }: ModelRun) {
  const model = new Model();
  const steps: string[] = [];
  function trace(line: string): void {
    steps.push(line);
    onStep?.(line);
  }
  const etcd = engine === 'etcd' ? await openEtcd() : undefined;
  const realNow = Date.now;
  Date.now = () => realNow() + model.day * DAY_MS;
  try {
    await withTestCluster(async (cluster) => {
      const deployment = new Deployment(cluster, etcd?.url);
      const context = { random: seededRandom(seed), model, deployment, epoch: Date.now(), trace };
      await play(context, rounds);
    });
  } catch (cause) {
    throw new Error(`seed ${seed} on ${engine}, after:\n${steps.slice(-12).join('\n')}\n${reasonOf(cause)}`, {
      cause,
    });
  } finally {
    Date.now = realNow;
    await etcd?.close();
  }
  return countsOf(model);
}

function countsOf({ events }: Model) {
  return {
    events: events.length,
    erased: events.filter(({ erasure }) => erasure).length,
    expired: events.filter(({ erasure, mayBeDeleted }) => mayBeDeleted && !erasure).length,
  };
}

async function play(context: Context, rounds: number): Promise<void> {
  const { random, model, deployment } = context;
  await deployment.bootstrap();
  // Queries for named tenants need the secret, and short runs need erased and expiring payloads.
  await post(`${deployment.url('a')}/retention`, { lifetimeMs: DAY_MS });
  model.setPolicy({ lifetime: 1 }, WRITER, undefined);
  while (!model.events.some(({ tenant, lifetime }) => tenant !== undefined && lifetime > 0))
    await append(context);
  await evict(context);
  while (!model.events.some(({ erasure }) => erasure)) await erase(context);
  while (model.keys.all.length < TENANTS.length) await createKey(context);
  for (let round = 0; round < rounds; round++) {
    if (round > 0) await step(context, evict);
    const pending = OPERATIONS.flatMap(({ run, count }) => Array.from({ length: count }, () => run));
    while (pending.length > 0) await step(context, pending.splice(random.below(pending.length), 1)[0]!);
  }
  for (const name of NODES) await list(context, deployment.client(name));
  for (const name of NODES) await deployment.untilPublished(name, context.model.events.length);
  await deployment.untilArchived(model.events.length);
  for (const target of [deployment.url(random.pick(NODES)), deployment.archive]) await audit(context, target);
}

async function step(context: Context, run: Operation['run']): Promise<void> {
  const { model, deployment, trace } = context;
  trace(`${run.name} at size ${model.events.length} on day ${model.day}`);
  await run(context);
  await settle(context);
  const name = anyNode(context);
  trace(`  query ${name}`);
  // Each query draws its parameters before it first waits, so a seed stays reproducible.
  await Promise.all([
    checkKeys(context, name),
    ...QUERIES.map((query) => query(context, deployment.client(name), name)),
  ]);
}

/** Waits for replication and for background expiry, which must need no further append. */
async function settle({ model, deployment }: Context): Promise<void> {
  const expired = model.events.filter((event) => model.mustBeDeleted(event)).map(({ version }) => version);
  for (const name of deployment.running) {
    const { reader } = deployment.server(name).node;
    await until(
      `${name} has all events`,
      () => (reader.version ?? -1) >= model.events.length - 1,
      TIMEOUT_MS,
    );
    await until(
      `${name} deletes expired payloads`,
      async () => !(await reader.payloads(expired)).some(Boolean),
      TIMEOUT_MS,
    );
  }
}

async function audit({ model, deployment, trace }: Context, target: string): Promise<void> {
  trace(`audit ${target}`);
  const flags = [
    '--trust',
    deployment.path('trust.txt'),
    '--api-key',
    OPERATOR_KEY,
    '--evidence',
    deployment.path('evidence.json'),
  ];
  const { exitCode, out, err } = await runCommand(auditCommand, ['audit', target, '--json', ...flags]);
  assert.equal(exitCode, 0, out + err);
  const report: unknown = JSON.parse(out);
  const { events, erased } = countsOf(model);
  assertSame([fieldOf(report, 'size'), fieldOf(fieldOf(report, 'payloads'), 'erased')], [events, erased]);
}
