// The rows that append to one node.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { repeatFor, sendAll, sendFor } from '../load.ts';
import { threadSecondsOf } from '../machine.ts';
import { add, addBulk, clientOf, countVerified } from '../sdk.ts';
import { BULK_CONNECTIONS, BULK_EVENTS, bulkRequests, qedPost, startQed, type Qed } from '../servers.ts';
import { labelsOf, nextEvent, RULES, tenantJsonOf } from '../workload.ts';
import { type AuditTable } from './postgres.ts';
import {
  alternateWarm,
  bulks,
  compareRates,
  mediansOf,
  shared,
  singles,
  startBuilds,
  type Bench,
  type Load,
} from './runs.ts';
import { settings, wants } from './settings.ts';

export const APPEND_ROWS = [
  'bulk',
  'bulk-tenants',
  'bulk-cpu',
  'single',
  'single-cpu',
  'sdk-add',
  'sdk-sequential',
  'sdk-bulk',
] as const;

export async function compareAppends(bench: Bench, table?: AuditTable): Promise<void> {
  const { processes, directory, row } = bench;
  const builds = await startBuilds((name, options) =>
    startQed(processes, join(directory, name), [], options),
  );
  const postgres = table?.name ?? 'PostgreSQL';

  const bulk = shared(async () => {
    const tenants = wants('bulk-tenants') ? await startWithTenants(bench) : undefined;
    const samples = await alternateWarm({ ...builds, tenants, table }, runBulk);
    await tenants?.stop('SIGKILL');
    return samples;
  });
  await row('bulk', async () => {
    const samples = await bulk();
    const { qed, baseline } = samples;
    return mediansOf({ qed, baseline, [postgres]: samples['table'] }, 'rate');
  });
  await row('bulk-tenants', async () => {
    const { qed, tenants } = await bulk();
    return mediansOf({ qed: tenants, 'plain bulk': qed }, 'rate');
  });
  await row('bulk-cpu', async () => {
    const { qed, baseline } = await bulk();
    return mediansOf({ qed, baseline }, 'cpu');
  });

  const single = shared(() => alternateWarm({ ...builds, [postgres]: table }, runSingles));
  await row('single', async () => mediansOf(await single(), 'rate'));
  await row('single-cpu', async () => {
    const { qed, baseline } = await single();
    return mediansOf({ qed, baseline }, 'cpu');
  });
  await builds.baseline?.stop('SIGKILL');
  await compareSdk(bench, builds.qed);
}

const mainThreadMicros = (store: Qed | AuditTable): number =>
  'pid' in store ? 1e6 * threadSecondsOf(store.pid()) : NaN;

/** Has a fixed size, so that all stores grow alike and the requests can be prepared. */
async function runBulk(store: Qed | AuditTable) {
  const count = Math.ceil(settings.events / 10);
  const requests = [...bulkRequests(store, count)];
  const before = mainThreadMicros(store);
  const seconds = await sendAll(store, BULK_CONNECTIONS, requests.values());
  return { rate: count / seconds, cpu: (mainThreadMicros(store) - before) / count };
}

async function runSingles(store: Qed | AuditTable) {
  const before = mainThreadMicros(store);
  let count = 0;
  const rate = await sendFor(store, 64, settings.seconds, () => {
    count++;
    return store.single(nextEvent());
  });
  return { rate, cpu: (mainThreadMicros(store) - before) / count };
}

async function startWithTenants({ processes, directory }: Bench): Promise<Qed> {
  const log: Qed = {
    ...(await startQed(processes, join(directory, 'tenants'))),
    bulk: (events) => qedPost('/events/bulk', `{"events":[${events.map(tenantJsonOf).join()}]}`),
  };
  const event = nextEvent();
  await sendAll(log, 1, [qedPost('/rules', JSON.stringify({ rules: RULES })), log.bulk([event])].values());
  // A rule that matched nothing would make appends look faster.
  const client = await clientOf(log);
  for (const label of labelsOf(event))
    assert.equal(await countVerified(client.findByLabel(label, { tenant: event.fields[0] })), 1, label);
  return log;
}

async function compareSdk({ row }: Bench, qed: Qed): Promise<void> {
  const client = await clientOf(qed);
  function calls(concurrency: number, call: () => Promise<unknown>, events = 1): Load {
    return async (seconds) => events * (await repeatFor(seconds, Array(concurrency).fill(call)));
  }
  const adds = (concurrency: number) => ({
    qed: calls(concurrency, () => add(client)),
    'raw HTTP': singles(qed, concurrency),
  });
  await row('sdk-add', () => compareRates(adds(64)));
  await row('sdk-sequential', () => compareRates(adds(1)));
  await row('sdk-bulk', () =>
    compareRates({
      qed: calls(BULK_CONNECTIONS, () => addBulk(client, BULK_EVENTS), BULK_EVENTS),
      'raw HTTP': bulks(qed),
    }),
  );
}
