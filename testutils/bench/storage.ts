// `npm run bench storage -- [--events N] [--sample N] [--cache-size SIZE]`: a node that evicts to
// SeaweedFS. Costs are compared with a node without a bucket, and with a replay, over the first
// `--sample` events. Exits with 1 if a target is missed.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { createServer, request } from 'node:http';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { objectsOf, parseManifest } from '../../src/server/archive/manifest.ts';
import { openArchive } from '../../src/server/archive/open-archive.ts';
import { openStore } from '../../src/server/archive/store/open-store.ts';
import { boundPort } from '../../src/core/base/address.ts';
import { parseVkey } from '../../src/core/crypto/vkey.ts';
import { startObjectStore } from '../e2e/harness/object-store.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import {
  cpuSecondsOf,
  describeMachine,
  elapsed,
  measure,
  megabytes,
  peakBytesOf,
  perSecond,
  report,
} from './machine.ts';
import { add, clientOf } from './sdk.ts';
import { fillTo, PAGE_EVENTS, startQed, type Qed } from './servers.ts';

const ARCHIVE = 's3://bucket/log';
const GET_MS = 30;
const IDLE_MS = 75_000;
const SCAN_EVENTS = 100_000;

const { values } = parseArgs({
  options: {
    events: { type: 'string', default: '30000000' },
    sample: { type: 'string', default: '1000000' },
    'cache-size': { type: 'string', default: '1G' },
  },
});
const amount = z.coerce
  .number()
  .int()
  .min(2 * SCAN_EVENTS);
const events = amount.parse(values.events);
const sample = amount.parse(values.sample);
const MEMORY = ['--memory', '1G'];
const TIERED = [...MEMORY, '--archive', ARCHIVE, '--cache-size', values['cache-size']];

const s3 = await startObjectStore();
const traffic = { delayMs: 0, requests: 0 };
const proxy = createServer((incoming, response) => {
  const { method, headers, url } = incoming;
  traffic.requests++;
  const forward = () =>
    request(`${s3.env['AWS_ENDPOINT_URL']}${url}`, { method, headers }, (answer) =>
      answer.pipe(response.writeHead(answer.statusCode!, answer.headers)),
    ).on('error', () => response.destroy());
  setTimeout(() => incoming.pipe(forward()), method === 'GET' ? traffic.delayMs : 0);
});
await once(proxy.listen(0, '127.0.0.1'), 'listening');
// Only the requests of child processes are counted and delayed.
Object.assign(process.env, s3.env);
const store = await openStore(ARCHIVE);
process.env['AWS_ENDPOINT_URL'] = `http://127.0.0.1:${boundPort(proxy)}`;

const cpuOf = (qed: Qed): number => cpuSecondsOf(qed.pid()) ?? NaN;
const atMost = (name: string, value: number, limit: number) =>
  report(`${name}: ${value.toFixed(2)}`, `at most ${limit}`, value <= limit);
const atLeast = (name: string, value: number, limit: number) =>
  report(`${name}: ${value.toFixed(2)}`, `at least ${limit}`, value >= limit);

await withProcesses(async (processes, directory) => {
  console.log(`${describeMachine()}, ${TIERED.join(' ')}`);
  const plain = await startQed(processes, join(directory, 'plain'), MEMORY);
  console.log(`without a bucket: ${perSecond(sample, await elapsed(() => fillTo(plain, sample)))}`);
  const plainCpu = cpuOf(plain);
  const localScanMs = await scan(plain);
  await plain.stop('SIGTERM');

  const qed = await startQed(processes, join(directory, 'log'), TIERED);
  async function restore(count: number, ...flags: string[]): Promise<number> {
    const path = join(directory, 'restored');
    const args = ['archive', 'restore', '--from', ARCHIVE, '--trust', qed.vkey, '-p', path, ...flags];
    const { text, cpu } = await measure(qed.run(args), count);
    console.log(`${['restore', ...flags].join(' ')}: ${text}`);
    rmSync(path, { recursive: true });
    return cpu / count;
  }
  let lagMs = await fill(qed, sample);
  atMost('CPU against no bucket', cpuOf(qed) / plainCpu, 1.3);
  const replayCpu = await restore(sample, '--replay');
  for (let size = sample; size < events; size += sample)
    lagMs = Math.max(lagMs, await fill(qed, Math.min(events, size + sample)));
  atMost('longest lag after a saturating load, seconds', lagMs / 1000, 15);

  await settle();
  await reportSizes(qed);
  const before = traffic.requests;
  await sleep(IDLE_MS);
  atMost('idle requests per hour', ((traffic.requests - before) * 3_600_000) / IDLE_MS, 100);
  await reportColdReads(qed, localScanMs);

  atMost('CPU of a restore against replay', (await restore(events)) / replayCpu, 0.2);
  const flags = [
    ...TIERED,
    '--join-addr',
    `127.0.0.1:${qed.mgmtPort}`,
    '-y',
    join(directory, 'log/log_key.pem'),
  ];
  const joinedAt = performance.now();
  const joined = await startQed(processes, join(directory, 'joined'), flags);
  const follower = await clientOf(joined);
  const leader = await clientOf(qed);
  assert.deepEqual((await follower.snapshot()).snapshot, (await leader.snapshot()).snapshot);
  console.log(`join: ${((performance.now() - joinedAt) / 1000).toFixed(1)} s, identical roots`);
  atMost('CPU of a join against replay', cpuOf(joined) / events / replayCpu, 0.2);
}).finally(async () => {
  proxy.close().closeAllConnections();
  await store.close();
  await s3.close();
});

/** Returns the time from the last append to its publication. */
async function fill(qed: Qed, size: number): Promise<number> {
  const added = size - (await qed.size());
  const before = traffic.requests;
  const rate = perSecond(added, await elapsed(() => fillTo(qed, size)));
  const lagMs = await elapsed(async () => {
    while (parseManifest((await store.get('manifest'))!.bytes).size < size) await sleep(200);
  });
  const usage = `disk ${megabytes(qed.diskBytes())}, peak memory ${megabytes(peakBytesOf(qed.pid()) ?? NaN)}`;
  console.log(
    `${size} events: ${rate}, lag ${Math.round(lagMs)} ms, ${traffic.requests - before} requests, ${usage}`,
  );
  return lagMs;
}

/** Waits for eviction and state snapshots to finish. */
async function settle(): Promise<void> {
  for (let seen = -1, rounds = 0; seen !== traffic.requests && rounds < 12; rounds++) {
    seen = traffic.requests;
    await sleep(10_000);
  }
}

async function reportSizes(qed: Qed): Promise<void> {
  const contents = await openArchive(store, parseVkey(qed.vkey));
  const bytesOf = (objects: readonly { length: number }[]) =>
    objects.reduce((sum, { length }) => sum + length, 0);
  atMost(
    'bytes per event in the bucket',
    bytesOf([...objectsOf({ ...contents, snapshots: [] })]) / events,
    380,
  );
  let objects = 0;
  for await (const name of store.list('')) if (!name.startsWith('state/')) objects++;
  atMost('objects per million events', (objects * 1e6) / events, 60);
  for (const { size, parts } of contents.snapshots)
    console.log(`state snapshot of ${size} events: ${megabytes(bytesOf(parts))}`);
  atMost('disk of the node, GB', qed.diskBytes() / 1e9, 4);
}

function scan(qed: Qed): Promise<number> {
  return elapsed(async () => (await clientOf(qed)).search('nowhere', { to: SCAN_EVENTS - 1 }).count());
}

async function reportColdReads(qed: Qed, localScanMs: number): Promise<void> {
  const client = await clientOf(qed);
  let tenant = 100;
  async function page(): Promise<void> {
    const bounds = { limit: PAGE_EVENTS, to: Math.floor(events / 2), time: 'log' as const };
    const versions = [];
    for await (const { version } of client.search(`label:tenant:org_${tenant++}`, bounds))
      versions.push(version);
    assert.equal(versions.length, PAGE_EVENTS);
  }
  async function append(): Promise<void> {
    for (let i = 0; i < 1_000; i++) await add(client);
  }
  traffic.delayMs = GET_MS;
  atLeast('cold scan against a local one', localScanMs / (await scan(qed)), 0.5);
  const before = traffic.requests;
  console.log(
    `cold page: ${Math.round(await elapsed(page))} ms, ${traffic.requests - before} GETs of ${GET_MS} ms`,
  );
  await append();
  const aloneMs = await elapsed(append);
  const done = new AbortController();
  const concurrent = elapsed(append).finally(() => done.abort());
  while (!done.signal.aborted) await page();
  atLeast('appends during cold pages against alone', aloneMs / (await concurrent), 0.8);
  traffic.delayMs = 0;
}
