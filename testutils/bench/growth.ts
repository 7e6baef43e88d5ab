// `npm run bench growth -- [--to N] [--every N] [--memory SIZE] [--archive] [--dir DIRECTORY]`:
// appends the audit workload to one log, and prints a row after each interval. Ratios are to the
// first interval. Ends with the time to restart after SIGKILL. Exits with 1 if a target is missed.
// The directory keeps the log for `npm run bench search -- --parts tools`, with as many events.
//
// Every row times pages alike: after sealing has ended, and after a pass that warms the caches.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { median } from '../../cmd/cluster/print-status.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { sendAll, withConnections } from './load.ts';
import {
  describeMachine,
  elapsed,
  megabytes,
  ownBytesOf,
  peakBytesOf,
  report,
  residentBytesOf,
  untilIdle,
} from './machine.ts';
import { requestsOf, searchBatches, searchLog } from './search-log.ts';
import { assertFullPage, BULK_CONNECTIONS, startQed, type Qed } from './servers.ts';
import { busyTenant } from './workload.ts';

const PAGE_SAMPLES = 200;

const { values } = parseArgs({
  options: {
    to: { type: 'string', default: '20000000' },
    every: { type: 'string', default: '1000000' },
    memory: { type: 'string', default: '1G' },
    archive: { type: 'boolean' },
    dir: { type: 'string' },
  },
});
const count = z.coerce.number().int().min(1_000);
const { to, every, memory } = z.object({ to: count, every: count, memory: z.string() }).parse(values);

/** The median latency in milliseconds, on one connection. */
function pageLatency(qed: Qed, size: number): Promise<number> {
  return withConnections(qed, 1, async ([connection]) => {
    const times: number[] = [];
    while (times.length < PAGE_SAMPLES)
      times.push(await elapsed(() => connection!.send(qed.page(busyTenant(size)))));
    return median(times);
  });
}

await withProcesses(async (processes, directory) => {
  const log = searchLog(values.dir ?? directory, to);
  assert(!log.isFilled, `${log.root} already has a log`);
  const flags = ['--memory', memory, ...(values.archive ? ['--archive', join(log.root, 'archive')] : [])];
  const qed = await startQed(processes, log.path, flags);
  const limit = await qed.metric('qed_memory_limit_bytes');
  function reportPeak(when: string): void {
    const peak = peakBytesOf(qed.pid()) ?? NaN;
    report(`peak resident memory ${when}: ${megabytes(peak)}`, `at most ${megabytes(limit)}`, peak <= limit);
  }
  console.log(`${describeMachine()}, --memory ${memory}\n`);
  console.log('| events | bulk appends | page of 50 | resident memory | anonymous | peak | disk |');
  console.log(`|${' --- |'.repeat(7)}`);
  let first: { rate: number; pageMs: number } | undefined;
  let [rateRatio, pageRatio] = [NaN, NaN];
  for (let size = 0; size < to;) {
    const events = Math.min(every, to - size);
    const rate =
      events / (await sendAll(qed, BULK_CONNECTIONS, requestsOf(searchBatches(size, size + events))));
    size += events;
    await assertFullPage(qed);
    await untilIdle(qed.pid());
    await pageLatency(qed, size);
    const pageMs = await pageLatency(qed, size);
    first ??= { rate, pageMs };
    [rateRatio, pageRatio] = [rate / first.rate, pageMs / first.pageMs];
    const cells = [
      size.toLocaleString('en'),
      `${Math.round(rate).toLocaleString('en')}/s (${rateRatio.toFixed(2)})`,
      `${pageMs.toFixed(1)} ms (${pageRatio.toFixed(2)})`,
      ...[residentBytesOf, ownBytesOf, peakBytesOf].map((bytesOf) => megabytes(bytesOf(qed.pid()) ?? NaN)),
      megabytes(qed.diskBytes()),
    ];
    console.log(`| ${cells.join(' | ')} |`);
  }
  log.markFilled(flags);
  report(`\nbulk rate, last to first interval: ${rateRatio.toFixed(2)}`, 'at least 0.7', rateRatio >= 0.7);
  report(`page latency, last to first interval: ${pageRatio.toFixed(2)}`, 'at most 2', pageRatio <= 2);
  reportPeak('while appending');

  const size = await qed.size();
  await qed.stop('SIGKILL');
  const restartMs = await elapsed(qed.restart);
  assert((await qed.size()) >= size, 'the node is ready without all acknowledged events');
  await assertFullPage(qed);
  console.log(`ready after kill -9: ${(restartMs / 1_000).toFixed(1)} s`);
  reportPeak('since the restart');
  await qed.stop('SIGTERM');
});
