// `npm run bench pages -- --baseline ROOT [--events N] [--dir DIRECTORY]`: pages of 50 events, in
// this build and in another built checkout. Each serves a copy of one log, and they take turns.
// The baseline writes that log, unless an earlier run has left one in the directory.
import assert from 'node:assert/strict';
import { cpSync, existsSync, mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { median } from '../../cmd/cluster/print-status.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { sendAll } from './load.ts';
import { cpuSecondsOf, describeMachine, untilIdle } from './machine.ts';
import { assertFullPage, fillTo, PAGE_EVENTS, startQed, type Qed } from './servers.ts';
import { rareLabels } from './workload.ts';

const [CONNECTIONS, TURNS, TURN_PAGES_MAX] = [4, 8, 300];

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    events: { type: 'string', default: '200000' },
    dir: { type: 'string' },
  },
});
const { baseline, events, dir } = z
  .object({ baseline: z.string(), events: z.coerce.number().int().min(50_000), dir: z.string().optional() })
  .parse(values);

/** The first turn is not counted, because it warms up the code. */
async function compare(name: string, nodes: readonly Qed[], labelsOf: (turn: number) => string[]) {
  const sides = nodes.map((qed) => ({ qed, rates: [] as number[], cpuMs: [] as number[] }));
  for (let turn = 0; turn < TURNS; turn++) {
    for (const { qed, rates, cpuMs } of turn % 2 ? sides : sides.toReversed()) {
      const requests = labelsOf(turn).map((label) => qed.labelPage(label, PAGE_EVENTS));
      const cpu = cpuSecondsOf(qed.pid()) ?? NaN;
      const seconds = await sendAll(qed, CONNECTIONS, requests.values());
      if (turn === 0) continue;
      rates.push(requests.length / seconds);
      cpuMs.push((1_000 * ((cpuSecondsOf(qed.pid()) ?? NaN) - cpu)) / requests.length);
    }
  }
  const [own, other] = sides.map(
    ({ rates, cpuMs }) => `${median(rates).toFixed(0)}/s (${median(cpuMs).toFixed(1)} ms of CPU)`,
  );
  const ratio = median(sides[0]!.rates.map((rate, turn) => rate / sides[1]!.rates[turn]!));
  console.log(`${name}: ${own}, baseline ${other}, ratio ${ratio.toFixed(2)}`);
}

await withProcesses(async (processes, directory) => {
  const original = resolve(dir ?? directory, 'log');
  if (!existsSync(original)) {
    mkdirSync(resolve(original, '..'), { recursive: true });
    const writer = await startQed(processes, original, [], { build: baseline });
    await fillTo(writer, events);
    await untilIdle(writer.pid());
    await writer.stop('SIGTERM');
  }
  const nodes: Qed[] = [];
  for (const options of [{}, { build: baseline }]) {
    const path = join(directory, `copy-${nodes.length}`);
    for (const suffix of ['', '-raft']) cpSync(original + suffix, path + suffix, { recursive: true });
    nodes.push(await startQed(processes, path, [], options));
  }
  for (const qed of nodes) {
    await assertFullPage(qed);
    await untilIdle(qed.pid());
  }
  const size = await nodes[0]!.size();
  console.log(`${describeMachine()}, ${size.toLocaleString('en')} events`);
  const labels = rareLabels(size);
  const count = Math.min(TURN_PAGES_MAX, Math.floor(labels.length / TURNS));
  assert(count > 0, 'the log is too small');
  await compare('unread pages', nodes, (turn) => labels.slice(turn * count, (turn + 1) * count));
  const repeated = Array.from({ length: TURN_PAGES_MAX }, (_, at) => labels[at % 20]!);
  await compare('repeated pages', nodes, () => repeated);
});
