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
/** A log has few labels for unread pages, so each start reads them again with empty caches. */
const STARTS = 8;
const TURNS = 8;
const TURN_PAGES_MAX = 300;

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    events: { type: 'string', default: '200000' },
  },
});
const { baseline, events } = z
  .object({ baseline: z.string(), events: z.coerce.number().int().min(50_000) })
  .parse(values);

/** The samples of this build, and of the baseline. */
type Sides = readonly { readonly rates: number[]; readonly cpuMs: number[] }[];

const noSamples = (): Sides => [0, 1].map(() => ({ rates: [], cpuMs: [] }));

/** The first turn is not counted, because it warms up the code. */
async function measure(nodes: readonly Qed[], sides: Sides, labelsOf: (turn: number) => string[]) {
  for (let turn = 0; turn < TURNS; turn++) {
    for (const at of turn % 2 ? [0, 1] : [1, 0]) {
      const qed = nodes[at]!;
      const requests = labelsOf(turn).map((label) => qed.labelPage(label, PAGE_EVENTS));
      const cpu = cpuMsOf(qed.pid());
      const seconds = await sendAll(qed, CONNECTIONS, requests.values());
      if (turn === 0) continue;
      sides[at]!.rates.push(requests.length / seconds);
      sides[at]!.cpuMs.push((cpuMsOf(qed.pid()) - cpu) / requests.length);
    }
  }
}

const ratiosOf = ([own, other]: Sides, figure: 'rates' | 'cpuMs'): number[] =>
  own![figure].map((one, turn) => one / other![figure][turn]!);

function print(name: string, sides: Sides): void {
  const [own, other] = sides.map(
    ({ rates, cpuMs }) => `${median(rates).toFixed(0)}/s (${median(cpuMs).toFixed(1)} ms of CPU)`,
  );
  console.log(`${name}: ${own}, baseline ${other}, ratio ${spread(ratiosOf(sides, 'rates'), 2)}`);
}

/** A restart empties the caches. */
async function restart(nodes: readonly Qed[]): Promise<void> {
  await Promise.all(
    nodes.map(async (qed) => {
      await untilIdle(qed.pid());
      await qed.stop('SIGTERM');
      await qed.restart();
      await assertFullPage(qed);
      await untilIdle(qed.pid());
    }),
  );
}

await withProcesses(async (processes, directory) => {
  const nodes: Qed[] = [];
  for (const options of [{}, { build: baseline }])
    nodes.push(await startQed(processes, join(directory, `log-${nodes.length}`), [], options));
  const requests = [...bulkRequests(nodes[0]!, events)];
  for (const qed of nodes) await sendAll(qed, BULK_CONNECTIONS, requests.values());
  const size = await nodes[0]!.size();
  console.log(`${describeMachine()}, ${size.toLocaleString('en')} events`);
  const labels = rareLabels(size);
  const count = Math.min(TURN_PAGES_MAX, Math.floor(labels.length / TURNS));
  assert(count > 0, 'the log is too small');
  const unread = noSamples();
  for (let start = 0; start < STARTS; start++) {
    await restart(nodes);
    await measure(nodes, unread, (turn) => labels.slice(turn * count, (turn + 1) * count));
  }
  print('unread pages', unread);
  const cpu = ratiosOf(unread, 'cpuMs');
  report(
    `CPU of an unread page against the baseline: ${spread(cpu, 2)}`,
    'at most 1.15',
    median(cpu) <= 1.15,
  );
  const repeated = noSamples();
  const repeatedLabels = Array.from({ length: TURN_PAGES_MAX }, (_, at) => labels[at % 20]!);
  await measure(nodes, repeated, () => repeatedLabels);
  print('repeated pages', repeated);
});
