// `npm run bench compare`: runs the audit workload on qed and on the installed peers, and prints
// the medians of alternating turns. docs/design/comparison.md describes the options and the method.
// Exits with 1 if a row fails to run.
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { median } from '../../cmd/cluster/print-status.ts';
import { findPostgres } from '../e2e/examples/postgres-server.ts';
import { etcdMissing } from '../e2e/harness/etcd.ts';
import { withProcesses, type Processes } from '../e2e/harness/processes.ts';
import { repeatFor, sendAll, sendFor, type Target } from './load.ts';
import { describeMachine } from './machine.ts';
import { withAuditTable, type AuditTable } from './postgres.ts';
import {
  formatRow,
  formatTable,
  ROWS,
  type Figure,
  type Report,
  type Result,
  type RowId,
} from './results.ts';
import { add, addBulk, clientOf, countRequests } from './sdk.ts';
import {
  assertFullPage,
  BULK_CONNECTIONS,
  BULK_EVENTS,
  bulkRequests,
  digestsAppend,
  fillTo,
  PAGE_EVENTS,
  smallAppend,
  startEtcd,
  startQed,
  startQedCluster,
  type Qed,
  type Store,
} from './servers.ts';
import { busyTenant, nextEvent, nextEvents } from './workload.ts';

/** Lets the previous turn's background work finish. */
const PAUSE_MS = 150;
const IDS = Object.keys(ROWS) as RowId[];

const text = { type: 'string' } as const;
const { values } = parseArgs({
  options: { only: text, events: text, seconds: text, turns: text, warmup: text, baseline: text, json: text },
});
const { only, events, seconds, turns, warmup, baseline, json } = z
  .object({
    only: z.array(z.enum(IDS)).default(IDS),
    events: z.coerce.number().int().min(1_000).default(200_000),
    seconds: z.coerce.number().positive().default(1),
    turns: z.coerce.number().int().positive().default(3),
    /** Turns to discard where the code has not run before, so that it is optimised. */
    warmup: z.coerce.number().int().min(0).default(10),
    baseline: z.string().optional(),
    json: z.string().optional(),
  })
  .parse({ ...values, only: values.only?.split(',') });

const machine = describeMachine();
const settings = `${events.toLocaleString('en')} events, medians of ${turns} turns of ${seconds} s`;
const results = new Map<RowId, Result>();
const ordered = (): Result[] => IDS.flatMap((id) => results.get(id) ?? []);
const wants = (...ids: RowId[]): boolean => ids.some((id) => only.includes(id));

/** Reports each row at once, so that an interrupted run keeps its results. */
async function row(id: RowId, measure: () => Promise<Figure[]>): Promise<void> {
  if (!wants(id)) return;
  let figures: Figure[] = [];
  try {
    figures = await measure();
  } catch (error) {
    console.error(`${id} failed:`, error);
    process.exitCode = 1;
  }
  results.set(id, { ...ROWS[id], figures });
  console.error(`${process.uptime().toFixed(0).padStart(4)} s ${formatRow(results.get(id)!)}`);
  const report: Report = { machine, settings, results: ordered() };
  if (json !== undefined) writeFileSync(json, `${JSON.stringify(report, undefined, 2)}\n`);
}

type Turn = () => Promise<number>;

/** A side without a turn is not installed. The order reverses in each round, to cancel drift. */
async function alternate(sides: Record<string, Turn | undefined>, warmUps = 1): Promise<Figure[]> {
  const all = Object.entries(sides).map(([name, turn]) => ({ name, turn, samples: [] as number[] }));
  for (let round = 0; round < warmUps + turns; round++)
    for (const { turn, samples } of round % 2 ? all.toReversed() : all)
      if (turn) samples.push(await sleep(PAUSE_MS).then(turn));
  return all.map(({ name, turn, samples }) => ({ name, value: turn && median(samples.slice(warmUps)) }));
}

const load = (target: Target, connections: number, next: () => Buffer): Turn =>
  sendFor.bind(undefined, target, connections, seconds, next);
const calls = (concurrency: number, call: () => Promise<unknown>): Turn =>
  repeatFor.bind(undefined, seconds, Array(concurrency).fill(call));
const perEvent = (turn: Turn) => async () => BULK_EVENTS * (await turn());
const latency = (turn: Turn) => async () => 1_000 / (await turn());
const singles = (store: Store, connections: number) =>
  load(store, connections, () => store.single(nextEvent()));
const pages = (store: Store, connections: number) =>
  load(store, connections, () => store.page(busyTenant(events)));
const bulks = (store: Store) =>
  perEvent(load(store, BULK_CONNECTIONS, () => store.bulk(nextEvents(BULK_EVENTS))));

async function fill(size: number, ...stores: (Store | undefined)[]): Promise<void> {
  const installed = stores.filter((store) => store !== undefined);
  await Promise.all(installed.map((store) => fillTo(store, size)));
  for (const store of installed) {
    assert((await store.size()) >= size, 'events are missing');
    if (size >= 1_000) await assertFullPage(store);
  }
}

async function startBaseline(processes: Processes, directory: string): Promise<Qed | undefined> {
  if (baseline === undefined) return undefined;
  return startQed(processes, join(directory, 'baseline'), [], resolve(baseline));
}

/** The rows share one growing log, because filling it takes most of the time. */
async function compareStores(processes: Processes, directory: string, table?: AuditTable): Promise<void> {
  const qed = await startQed(processes, join(directory, 'qed'));
  const old = wants('audit', 'pages', 'pages-warm') ? await startBaseline(processes, directory) : undefined;
  const postgres = table?.name ?? 'PostgreSQL';
  const third = Math.ceil(events / 3);

  await row('audit', async () => {
    await fill(third, qed, old);
    const audit = (log: Qed) => async () => {
      const begin = performance.now();
      const child = log.run(['audit', log.url, '--vkey', log.vkey]);
      assert.equal(await child.ended, 0, child.output());
      return (third * 1_000) / (performance.now() - begin);
    };
    return alternate({ qed: audit(qed), baseline: old && audit(old) }, 0);
  });
  await row('bulk', async () => {
    await fill(third, qed, table);
    // Turns have a fixed size here, so that both stores grow alike and requests can be prepared.
    const count = Math.ceil((events - third) / turns);
    const bulk = (store: Store) => async () =>
      count / (await sendAll(store, BULK_CONNECTIONS, [...bulkRequests(store, count)].values()));
    return alternate({ qed: bulk(qed), [postgres]: table && bulk(table) }, 0);
  });
  async function comparePages(warmUps: number): Promise<Figure[]> {
    await fill(events, qed, old, table);
    const sides = { qed: pages(qed, 16), baseline: old && pages(old, 16) };
    return alternate({ ...sides, [postgres]: table && pages(table, 16) }, warmUps);
  }
  await row('pages', () => comparePages(1));
  await row('pages-warm', () => comparePages(warmup));
  await old?.stop('SIGKILL');
  await row('writer', async () => {
    await fill(events, qed, table);
    const beside = (store: Store) => async () =>
      (await Promise.all([singles(store, 1)(), pages(store, 8)()]))[0];
    return alternate({ qed: beside(qed), 'qed alone': singles(qed, 1), [postgres]: table && beside(table) });
  });
  await row('single', () => alternate({ qed: singles(qed, 64), [postgres]: table && singles(table, 64) }));
  await compareSdk(qed);
  await row('disk', async () => {
    await fill(events, qed, table);
    const size = await qed.size();
    await qed.stop('SIGTERM');
    return [
      { name: 'qed', value: qed.diskBytes() / size },
      { name: postgres, value: table && table.diskBytes() / (await table.size()) },
    ];
  });
}

async function compareSdk(qed: Qed): Promise<void> {
  const client = clientOf(qed);
  const adds = (concurrency: number) => calls(concurrency, () => add(client));
  const since = new Date();
  await row('sdk-add', () => alternate({ qed: adds(64), 'raw HTTP': singles(qed, 64) }, warmup));
  await row('sdk-sequential', () =>
    alternate({ qed: latency(adds(1)), 'raw HTTP': latency(singles(qed, 1)) }, warmup),
  );
  await row('sdk-requests', async () => [{ name: 'qed', value: await countRequests(qed, add) }]);
  await row('sdk-bulk', () =>
    alternate({
      qed: perEvent(calls(BULK_CONNECTIONS, () => addBulk(client, BULK_EVENTS))),
      'raw HTTP': bulks(qed),
    }),
  );
  await row('sdk-find', async () => {
    await fillTo(qed, (await qed.size()) + 2 * BULK_EVENTS);
    const value = await countRequests(qed, async (reader) => {
      let count = 0;
      for await (const { verified } of reader.find('tenant:org_1', { since, limit: PAGE_EVENTS }))
        if (verified) count++;
      assert.equal(count, PAGE_EVENTS);
    });
    return [{ name: 'qed', value }];
  });
}

async function compareUnlabelled(processes: Processes, directory: string): Promise<void> {
  await row('small', async () => {
    const qed = await startQed(processes, join(directory, 'small'));
    const etcd = etcdMissing ? undefined : await startEtcd(processes, join(directory, 'peer'), 1);
    return alternate(
      {
        qed: load(qed, 64, smallAppend),
        [etcd?.name ?? 'etcd']: etcd && load(etcd, 64, etcd.put),
      },
      warmup,
    );
  });
  await processes.killAll();
  await row('digests', async () => {
    const [qed, old] = await Promise.all([
      startQed(processes, join(directory, 'digests')),
      startBaseline(processes, directory),
    ]);
    const digests = (log: Qed) => perEvent(load(log, BULK_CONNECTIONS, digestsAppend));
    return alternate({ qed: digests(qed), baseline: old && digests(old) }, warmup);
  });
}

async function compareClusters(processes: Processes, directory: string): Promise<void> {
  const [qed, etcd] = await Promise.all([
    startQedCluster(processes, join(directory, 'embedded')),
    etcdMissing ? undefined : startEtcd(processes, join(directory, 'peer'), 3),
  ]);
  const name = etcd?.name ?? 'etcd';
  await row('cluster-small', () =>
    alternate({ qed: load(qed, 1, smallAppend), [name]: etcd && load(etcd, 1, etcd.put) }, warmup),
  );
  let started: Promise<Qed> | undefined;
  async function onBothEngines(turnOf: (log: Qed) => Turn): Promise<Figure[]> {
    const onEtcd =
      etcd && (await (started ??= startQedCluster(processes, join(directory, 'on-etcd'), etcd.urls)));
    return alternate({ qed: turnOf(qed), [`qed on ${name}`]: onEtcd && turnOf(onEtcd) });
  }
  await row('cluster-single', () => onBothEngines((log) => singles(log, 64)));
  await row('cluster-bulk', () => onBothEngines(bulks));
}

console.log(`${machine}\n${settings}`);
const tableRows: RowId[] = ['bulk', 'pages', 'pages-warm', 'writer', 'single', 'disk'];
const binaries = wants(...tableRows) ? findPostgres() : undefined;
if (binaries !== undefined)
  await withAuditTable(binaries, (table) =>
    withProcesses((all, directory) => compareStores(all, directory, table)),
  );
else if (wants(...tableRows, 'audit', ...IDS.filter((id) => id.startsWith('sdk-'))))
  await withProcesses(compareStores);
await withProcesses(compareUnlabelled);
if (wants('cluster-small', 'cluster-single', 'cluster-bulk')) await withProcesses(compareClusters);
console.log(`\n${formatTable(ordered())}`);
