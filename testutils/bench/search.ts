// `npm run bench search -- [--events N] [--path DIR] [--baseline BUILD]`: an unindexed `qed search`
// over the audit workload, beside jq on the same NDJSON and `qed client export` of another build.
// With --path, the log is kept for later runs. Exits with 1 if a target is missed.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdirSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { median } from '../../cmd/cluster/print-status.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { sendAll } from './load.ts';
import { cpuSecondsOf, describeMachine, elapsed, megabytes, measure, perEvent, report } from './machine.ts';
import { compareReads } from './paired-logs.ts';
import { clientOf } from './sdk.ts';
import {
  BULK_CONNECTIONS,
  BULK_EVENTS,
  fillTo,
  PAGE_EVENTS,
  qedPost,
  startQed,
  type Qed,
} from './servers.ts';
import { nextEvents, textOf } from './workload.ts';

const BASELINE_EVENTS = 50_000;
const EMAIL = 'member77@example.com';
const RULE = { name: 'action', pointer: '/action', type: 'value' };
const LABEL = 'action:account.changed';

const { values } = parseArgs({
  options: {
    events: { type: 'string', default: '1000000' },
    path: { type: 'string' },
    baseline: { type: 'string' },
  },
});
const events = z.coerce.number().int().min(BULK_EVENTS).parse(values.events);

await withProcesses(async (processes, directory) => {
  console.log(`${describeMachine()}\n${events} events`);
  const path = join(values.path ?? directory, String(events));
  const ndjson = join(path, 'events.ndjson');
  mkdirSync(path, { recursive: true });
  const qed = await startQed(processes, join(path, 'log'));
  if (!existsSync(ndjson)) await fill(qed, ndjson);
  const search = () =>
    qed.run([
      'search',
      `actor.email:${EMAIL}`,
      '--count',
      '--endpoint',
      qed.url,
      '--trust',
      qed.vkey,
      '--heads',
      join(directory, 'heads'),
    ]);

  const before = cpuSecondsOf(qed.pid()) ?? NaN;
  const scan = await measure(search(), events);
  const server = perEvent((cpuSecondsOf(qed.pid()) ?? NaN) - before, events);
  console.log(`unindexed search: ${scan.text}, server ${server}; ${scan.stdout.trim()} matches`);
  report(`client memory: ${megabytes(scan.peak)}`, 'under 300 MB', scan.peak < 300e6);

  if (spawnSync('jq', ['--version']).error) console.log('jq: not installed');
  else {
    const filter = `select(.actor.email == "${EMAIL}") | 1`;
    const jq = await measure(processes.start([filter, ndjson], { executable: 'jq' }), events);
    assert.equal(Number(scan.stdout), jq.stdout.split('\n').length - 1, 'jq finds other matches');
    console.log(`jq: ${jq.text}; the search has ${(scan.rate / jq.rate).toFixed(2)} × its rate`);
  }
  await compareFirstPages(qed);
  console.log(`append, idle: ${await appendLatency(qed, (count) => count < 100)}`);
  const scanning = search();
  console.log(
    `append, during a scan: ${await appendLatency(qed, (count) => count < 500 && scanning.isRunning())}`,
  );
  await scanning.kill('SIGTERM');
  await qed.stop('SIGTERM');

  if (values.baseline === undefined) return;
  const old = await startQed(processes, join(directory, 'baseline'), [], values.baseline);
  const count = Math.min(events, BASELINE_EVENTS);
  await fillTo(old, count);
  const flags = ['--endpoint', old.url, '--vkey', old.vkey, '--pins', join(directory, 'pins')];
  const exported = await measure(
    old.run(['client', 'export', ...flags, '-o', join(directory, 'export')]),
    count,
  );
  const ratio = scan.rate / exported.rate;
  console.log(`baseline export of ${count} events: ${exported.text}`);
  report(`search against that export: ${ratio.toFixed(1)} ×`, 'at least 10', ratio >= 10);
});

/** The file appears only once the log is complete. */
async function fill(qed: Qed, ndjson: string): Promise<void> {
  const partial = `${ndjson}.partial`;
  assert(!existsSync(partial), `an earlier run was interrupted: delete the directory of ${partial}`);
  await sendAll(qed, 1, [qedPost('/rules', JSON.stringify({ rules: [RULE] }))].values());
  function* requests(): Generator<Buffer> {
    for (let left = events; left > 0; left -= BULK_EVENTS) {
      const batch = nextEvents(Math.min(left, BULK_EVENTS));
      appendFileSync(partial, `${batch.map(textOf).join('\n')}\n`);
      yield qed.bulk(batch);
    }
  }
  await sendAll(qed, BULK_CONNECTIONS, requests());
  renameSync(partial, ndjson);
}

async function compareFirstPages(qed: Qed): Promise<void> {
  const client = clientOf(qed);
  async function read(page: AsyncIterable<{ readonly verified: boolean }>): Promise<void> {
    let count = 0;
    for await (const { verified } of page) if (verified) count++;
    assert.equal(count, PAGE_EVENTS);
  }
  const { ratio, text } = await compareReads(
    () => read(client.search(LABEL, { limit: PAGE_EVENTS })),
    () => read(client.find(LABEL, { limit: PAGE_EVENTS })),
    'find',
  );
  report(`first page of an indexed search: ${text}`, 'at most 1.3', ratio <= 1.3);
}

async function appendLatency(qed: Qed, isWanted: (count: number) => boolean): Promise<string> {
  const client = clientOf(qed);
  const times: number[] = [];
  while (isWanted(times.length)) times.push(await elapsed(() => client.add({ probe: times.length })));
  return `median ${median(times).toFixed(1)} ms, maximum ${Math.max(...times).toFixed(1)} ms`;
}
