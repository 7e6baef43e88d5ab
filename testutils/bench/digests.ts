// `npm run bench digests -- [--to N] [--memory SIZE] [--build ROOT]`: appends random digests in
// bulk, and prints a row after each million. Without payloads and labels, the rate shows what the
// hyper tree costs as it outgrows its share of the memory.
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { DIGEST_BYTES } from '../../src/core/crypto/hash.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { sendAll } from './load.ts';
import { cpuSecondsOf, describeMachine, megabytes, peakBytesOf } from './machine.ts';
import { BULK_CONNECTIONS, BULK_EVENTS, qedPost, startQed } from './servers.ts';

const INTERVAL = 1_000_000;

const { values } = parseArgs({
  options: {
    to: { type: 'string', default: '6000000' },
    memory: { type: 'string', default: '1G' },
    build: { type: 'string' },
  },
});
const to = z.coerce.number().int().min(INTERVAL).parse(values.to);
const { memory, build } = values;

function* requests(): Generator<Buffer> {
  const bytes = BULK_EVENTS * DIGEST_BYTES;
  const head = qedPost('/events/bulk/digests', ' '.repeat(bytes), 'application/octet-stream').subarray(
    0,
    -bytes,
  );
  for (let sent = 0; sent < INTERVAL; sent += BULK_EVENTS) yield Buffer.concat([head, randomBytes(bytes)]);
}

await withProcesses(async (processes, directory) => {
  const qed = await startQed(processes, join(directory, 'log'), ['--memory', memory], build ? { build } : {});
  const cpuSeconds = () => cpuSecondsOf(qed.pid()) ?? NaN;
  console.log(`${describeMachine()}, --memory ${memory}\n`);
  console.log(`| events | bulk appends | CPU | peak memory |\n|${' --- |'.repeat(4)}`);
  let first: number | undefined;
  for (let size = INTERVAL; size <= to; size += INTERVAL) {
    const before = cpuSeconds();
    const rate = INTERVAL / (await sendAll(qed, BULK_CONNECTIONS, requests()));
    first ??= rate;
    const cells = [
      size.toLocaleString('en'),
      `${Math.round(rate).toLocaleString('en')}/s (${(rate / first).toFixed(2)})`,
      `${(cpuSeconds() - before).toFixed(1)} s`,
      megabytes(peakBytesOf(qed.pid()) ?? NaN),
    ];
    console.log(`| ${cells.join(' | ')} |`);
  }
  await qed.stop('SIGTERM');
});
