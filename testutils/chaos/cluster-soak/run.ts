// `npm run chaos cluster-soak -- [--minutes 90] [--seed 1]`: runs three nodes with an archive, the
// store and the agents under a mixed load, and shows what each process retains over time.
//
// The test passes if nothing keeps growing at the end, every call succeeds, and the agents verify
// the whole log without an alert. Needs Linux. A shorter run fails: the log publishes one snapshot
// a second, so the caches of 4,096 snapshots are full only after 70 minutes.
// To find a leak, compare the files that --heap-snapshots writes at the end of two runs.
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { median } from '../../../cmd/cluster/print-status.ts';
import { describeMachine, ownBytesOf, report } from '../../bench/machine.ts';
import { API_KEY } from '../../bench/servers.ts';
import { withProcesses, type RunningProcess } from '../../e2e/harness/processes.ts';
import { seededRandom } from '../../fixtures/random.ts';
import { found, until } from '../../fixtures/wait-until.ts';
import { deploy, type Deployment } from './deployment.ts';
import { runLoad } from './load.ts';

/** Memory is in MB. The heap, its buffers and the timers are those of the main thread. */
interface Sample {
  readonly heap: number;
  readonly buffers: number;
  readonly resident: number;
  readonly descriptors: number;
  readonly timers: number;
}

/**
 * How much the median may grow from the ninth tenth of the run to the last. Buffers have no
 * limit here, because they hold the trees. Each new segment keeps a few files open. A full cache of
 * snapshots still gains up to 1 MB, as their proofs lengthen. One that is filling gains 6 MB.
 */
const GROWTH_MAX = { heap: 2, descriptors: 16, timers: 8 } as const;

/** In a tenth of a shorter run, even steady growth could stay within those limits. */
const CONCLUSIVE_MINUTES = 90;

const { values } = parseArgs({
  options: {
    minutes: { type: 'string', default: String(CONCLUSIVE_MINUTES) },
    seed: { type: 'string', default: '1' },
    'heap-snapshots': { type: 'boolean', default: false },
  },
});
const { minutes, seed } = z
  .object({ minutes: z.coerce.number().int().min(10), seed: z.coerce.number().int() })
  .parse(values);

async function takeSample(child: RunningProcess): Promise<Sample> {
  const printed = child.stdout().length;
  process.kill(child.pid, 'SIGUSR2');
  const json = await found(
    'the probe answers',
    () => /^sample (.+)\n/m.exec(child.stdout().slice(printed))?.[1],
  );
  const { heap, buffers, descriptors, timers } = JSON.parse(json) as Omit<Sample, 'resident'>;
  return {
    heap: heap / 1e6,
    buffers: buffers / 1e6,
    resident: ownBytesOf(child.pid)! / 1e6,
    descriptors,
    timers,
  };
}

const format = ({ heap, buffers, resident, descriptors, timers }: Sample): string =>
  [heap.toFixed(1), buffers.toFixed(0), resident.toFixed(0), descriptors, timers].join('/');

const printRow = (minute: string, events: string, cells: readonly string[]): void =>
  console.log(minute.padStart(6) + events.padStart(8) + cells.map((cell) => cell.padStart(22)).join(''));

/** Returns a row for each minute, with a sample of each process. */
async function watch({ members, nodes }: Deployment): Promise<Sample[][]> {
  console.log('Each cell: heap after GC / buffers / resident memory, in MB / descriptors / timers');
  printRow('minute', 'events', [...members.keys()]);
  const start = performance.now();
  const rows: Sample[][] = [];
  for (let minute = 1; minute <= minutes; minute++) {
    await sleep(Math.max(0, start + 60_000 * minute - performance.now()));
    const row: Sample[] = [];
    for (const child of members.values()) row.push(await takeSample(child));
    rows.push(row);
    printRow(String(minute), String(await nodes[0]!.size()), row.map(format));
  }
  return rows;
}

function reportGrowth(name: string, samples: readonly Sample[]): void {
  const tenth = Math.floor(samples.length / 10);
  for (const measure of ['heap', 'descriptors', 'timers'] as const) {
    const series = samples.map((sample) => sample[measure]);
    const before = median(series.slice(-2 * tenth, -tenth));
    const after = median(series.slice(-tenth));
    const result = `${name}, ${measure}: from ${before.toFixed(1)} to ${after.toFixed(1)}`;
    report(result, `at most ${GROWTH_MAX[measure]} more`, after - before <= GROWTH_MAX[measure]);
  }
}

async function reportAgents({ nodes, agentUrls, storeUrl }: Deployment): Promise<void> {
  const size = await nodes[0]!.size();
  for (const url of agentUrls) {
    await until(`the agent at ${url} has verified ${size} events`, async () => {
      const metrics = await (await fetch(`${url}/metrics`)).text();
      return Number(/^qed_agent_verified_events (\d+)$/m.exec(metrics)?.[1]) >= size;
    });
  }
  const response = await fetch(`${storeUrl}/alert`, { headers: { 'api-key': API_KEY } });
  const alerts = (await response.json()) as unknown[];
  report(
    `the agents verified ${size} events; alerts: ${JSON.stringify(alerts)}`,
    'none',
    alerts.length === 0,
  );
}

async function writeHeapSnapshots({ members }: Deployment): Promise<void> {
  for (const [name, child] of members) {
    process.kill(child.pid, 'SIGWINCH');
    const [file] = await child.waitForOutput(/^heap snapshot (.+)\n/m);
    console.log(`${name}: ${file}`);
  }
}

console.log(describeMachine());
await withProcesses(async (processes, directory) => {
  const deployment = await deploy(processes, directory);
  const stop = new AbortController();
  const [tallies, rows] = await Promise.all([
    runLoad(deployment.nodes, seededRandom(seed), stop.signal),
    watch(deployment).finally(() => stop.abort()),
  ]);
  report(`the run took ${minutes} minutes`, `at least ${CONCLUSIVE_MINUTES}`, minutes >= CONCLUSIVE_MINUTES);
  for (const { name, succeeded, errors } of tallies) {
    report(`${name}: ${succeeded} succeeded, ${errors.length} failed`, 'none fails', errors.length === 0);
  }
  for (const [column, name] of [...deployment.members.keys()].entries()) {
    const samples = rows.map((row) => row[column]!);
    reportGrowth(name, samples);
  }
  await reportAgents(deployment);
  if (values['heap-snapshots']) await writeHeapSnapshots(deployment);
});
