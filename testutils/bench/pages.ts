// `npm run bench pages -- --baseline ROOT [--events N]`: pages of 50 events, in this build and in
// another built checkout. Each writes the same events in its own layout, and then they take turns.
// Exits with 1 if the target is missed.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { median } from '../../cmd/cluster/print-status.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { sendAll } from './load.ts';
import { cpuMsOf, describeMachine, report, spread, untilIdle } from './machine.ts';
import {
  assertFullPage,
  BULK_CONNECTIONS,
  bulkRequests,
  PAGE_EVENTS,
  startQed,
  type Qed,
} from './servers.ts';
import { rareLabels } from './workload.ts';

const CONNECTIONS = 4;
/** Many short turns, because the speed of a machine drifts within seconds. */
const TURNS = 42;
const TURN_PAGES_MAX = 100;

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    events: { type: 'string', default: '200000' },
  },
});
const { baseline, events } = z
  .object({ baseline: z.string(), events: z.coerce.number().int().min(50_000) })
  .parse(values);

/** The first turn is not counted, because it warms up the code. Returns the ratios of CPU. */
async function compare(name: string, nodes: readonly Qed[], labelsOf: (turn: number) => string[]) {
  const sides = nodes.map((qed) => ({ qed, rates: [] as number[], cpuMs: [] as number[] }));
  for (let turn = 0; turn < TURNS; turn++) {
    for (const { qed, rates, cpuMs } of turn % 2 ? sides : sides.toReversed()) {
      const requests = labelsOf(turn).map((label) => qed.labelPage(label, PAGE_EVENTS));
      const cpu = cpuMsOf(qed.pid());
      const seconds = await sendAll(qed, CONNECTIONS, requests.values());
      if (turn === 0) continue;
      rates.push(requests.length / seconds);
      cpuMs.push((cpuMsOf(qed.pid()) - cpu) / requests.length);
    }
  }
  const [own, other] = sides.map(
    ({ rates, cpuMs }) => `${median(rates).toFixed(0)}/s (${median(cpuMs).toFixed(1)} ms of CPU)`,
  );
  const ratios = sides[0]!.rates.map((rate, turn) => rate / sides[1]!.rates[turn]!);
  console.log(`${name}: ${own}, baseline ${other}, ratio ${spread(ratios, 2)}`);
  return sides[0]!.cpuMs.map((ms, turn) => ms / sides[1]!.cpuMs[turn]!);
}

await withProcesses(async (processes, directory) => {
  const nodes: Qed[] = [];
  for (const options of [{}, { build: baseline }])
    nodes.push(await startQed(processes, join(directory, `log-${nodes.length}`), [], options));
  const requests = [...bulkRequests(nodes[0]!, events)];
  for (const qed of nodes) {
    await sendAll(qed, BULK_CONNECTIONS, requests.values());
    await untilIdle(qed.pid());
    // A restart empties the caches.
    await qed.stop('SIGTERM');
    await qed.restart();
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
  const cpu = await compare('unread pages', nodes, (turn) => labels.slice(turn * count, (turn + 1) * count));
  report(
    `CPU of an unread page against the baseline: ${spread(cpu, 2)}`,
    'at most 1.15',
    median(cpu) <= 1.15,
  );
  const repeated = Array.from({ length: TURN_PAGES_MAX }, (_, at) => labels[at % 20]!);
  await compare('repeated pages', nodes, () => repeated);
});
