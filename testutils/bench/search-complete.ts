// The part `complete` of the search benchmark: `qed search` on the events of the growth benchmark,
// in 500 tenants with the audit preset. With --baseline, the builds take turns on copies of one
// log, and must print the same answers. The targets are for the baseline 05d8d3a2.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { median } from '../../cmd/cluster/print-status.ts';
import { PRESETS } from '../../src/server/administration/label-rules/presets.ts';
import { type Processes } from '../e2e/harness/processes.ts';
import { appendJsonOf, eventAt, leaverEmail } from './growth/events.ts';
import { sendAll } from './load.ts';
import { cpuSecondsOf, measure, perSecond, report, spread } from './machine.ts';
import { copyLog, startNode, untilBuilt } from './search-nodes.ts';
import { settings } from './search-settings.ts';
import { BULK_EVENTS, qedPost, type Qed } from './servers.ts';

const PEAK_MIB_MAX = 300;

interface Job {
  readonly name: string;
  readonly args: readonly string[];
  /** The target for the CPU of client and node, as a share of the baseline's. */
  readonly cpuShareMax: number;
  readonly endsEarly?: true;
}

const JOBS: readonly Job[] = [
  { name: 'a word in a third of the events', args: ['viewed', '--count'], cpuShareMax: 0.65 },
  {
    name: 'a count by field in the largest tenant',
    args: ['--tenant=org_1', '--count-by', 'context.ip', '-n', '5'],
    cpuShareMax: 0.5,
  },
  { name: 'NOT word, which has no sieve', args: ['NOT viewed', '--count'], cpuShareMax: 0.85 },
  { name: 'the first ten rows', args: ['viewed', '-n', '10'], cpuShareMax: 0.8, endsEarly: true },
  { name: 'a rare word', args: [leaverEmail(7)], cpuShareMax: 1 },
];

export async function compareCompleteSearches(processes: Processes, directory: string): Promise<void> {
  const log = await writtenLog(processes, directory);
  const nodes: Qed[] = [];
  for (const options of settings.baseline === undefined
    ? [{}]
    : [{}, { build: resolve(settings.baseline) }]) {
    const path = join(mkdtempSync(join(directory, 'copy-')), 'log');
    copyLog(log, path);
    nodes.push(await startNode(processes, path, options));
  }
  await Promise.all(nodes.map(untilBuilt));
  for (const job of JOBS) await compareJob(nodes, job);
  await Promise.all(nodes.map((qed) => qed.stop('SIGTERM')));
}

async function compareJob(nodes: readonly Qed[], job: Job): Promise<void> {
  const sides = nodes.map((qed) => ({ qed, runs: [] as Run[] }));
  for (let turn = 0; turn < settings.turns; turn++)
    for (const { qed, runs } of turn % 2 === 0 ? sides : sides.toReversed())
      runs.push(await runJob(qed, job));
  const answers = new Set(sides.flatMap(({ runs }) => runs.map(({ answer }) => answer)));
  assert.equal(answers.size, 1, `the answers differ: ${[...answers].join('\n')}`);

  const own = sides[0]!.runs;
  const baseline = sides[1]?.runs;
  const timeOf = (runs: readonly Run[]) => {
    const ms = median(runs.map((run) => run.ms));
    return `${(ms / 1_000).toFixed(2)} s${job.endsEarly ? '' : `, ${perSecond(settings.events, ms)}`}`;
  };
  console.log(`${job.name}: ${timeOf(own)}${baseline ? `; baseline ${timeOf(baseline)}` : ''}`);
  const mib = Math.round(Math.max(...own.map(({ peak }) => peak)) / 2 ** 20);
  report(`  the client's peak: ${mib} MiB`, `at most ${PEAK_MIB_MAX}`, mib <= PEAK_MIB_MAX);
  if (!baseline) return;
  const shares = own.map(({ cpu }, turn) => cpu / baseline[turn]!.cpu);
  const isMet = median(shares) <= job.cpuShareMax;
  report(`  CPU of client and node: ${spread(shares, 2)} × baseline`, `at most ${job.cpuShareMax}`, isMet);
}

interface Run {
  readonly ms: number;
  /** The CPU time of client and node, in seconds. */
  readonly cpu: number;
  /** The client's peak resident memory, in bytes. */
  readonly peak: number;
  /** The output and the verdict. */
  readonly answer: string;
}

async function runJob(qed: Qed, { args }: Job): Promise<Run> {
  const before = cpuSecondsOf(qed.pid()) ?? NaN;
  const child = qed.run(['search', ...args, '-e', qed.url, '--no-discover', '--trust', qed.vkey]);
  const { rate, cpu, peak, stdout } = await measure(child, settings.events);
  const verdict = /^Verify: OK.*/m.exec(child.output())?.[0] ?? assert.fail(child.output());
  const nodeCpu = (cpuSecondsOf(qed.pid()) ?? NaN) - before;
  return { ms: settings.events / rate, cpu: cpu + nodeCpu, peak, answer: stdout + verdict };
}

/** Returns the data directory of a stopped node. An earlier run may have written it. */
async function writtenLog(processes: Processes, directory: string): Promise<string> {
  const root = resolve(settings.dir ?? directory, `tenants-${settings.events}`);
  const path = join(root, 'log');
  const done = join(root, 'log.done');
  if (existsSync(done)) return path;
  rmSync(root, { recursive: true, force: true });
  mkdirSync(root, { recursive: true });
  const qed = await startNode(processes, path);
  await sendAll(qed, 1, [qedPost('/rules', JSON.stringify({ rules: PRESETS.audit }))].values());
  await sendAll(qed, 2, bulkRequests());
  await untilBuilt(qed);
  await qed.stop('SIGTERM');
  writeFileSync(done, '');
  return path;
}

function* bulkRequests(): Generator<Buffer> {
  for (let first = 0; first < settings.events; first += BULK_EVENTS) {
    const length = Math.min(BULK_EVENTS, settings.events - first);
    const events = Array.from({ length }, (_, i) => appendJsonOf(eventAt(first + i)));
    yield qedPost('/events/bulk', `{"events":[${events.join()}]}`);
  }
}
