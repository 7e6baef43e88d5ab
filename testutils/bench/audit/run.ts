// `npm run bench audit -- [--baseline ROOT] [--dir DIRECTORY] [--jobs A,B] [--events N]
// [--singles N] [--labels N]`: compares the CPU time of audits and appends with another built
// checkout, and measures the memory of an audit. Exits with 1 if a target is missed. Needs Linux.
//
// The targets are for the baseline that docs/design/measurements.md names. The builds take turns,
// so that they meet the same load. --dir keeps the audited logs for the next run. Only the job
// `memory` needs no baseline.
import assert from 'node:assert/strict';
import { existsSync, mkdirSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { MEMORY_MIN, MIB } from '../../../src/core/base/memory/budget.ts';
import { withProcesses, type Processes, type RunningProcess } from '../../e2e/harness/processes.ts';
import { sendAll } from '../load.ts';
import { cpuSecondsOf, describeMachine, measure, report, untilIdle } from '../machine.ts';
import { API_KEY, BULK_EVENTS, type Qed } from '../servers.ts';
import { requestsOf, serveLabelledLog, serveLog, startWithRules, type Appends } from './logs.ts';
import { hasSpilled, MODEL_KEYS, modelSeconds } from './tree-model.ts';

const ROOT = join(import.meta.dirname, '../../..');
const TURN_MS = 300;

type Job = (processes: Processes, scratch: string) => Promise<void>;

const JOBS: Readonly<Record<string, Job>> = {
  'audit-single': auditJob('single', 0.6),
  'audit-bulk': auditJob('bulk', 0.95),
  model: modelJob,
  appends: appendsJob,
  memory: memoryJob,
};

const { values } = parseArgs({
  options: {
    baseline: { type: 'string' },
    dir: { type: 'string' },
    jobs: { type: 'string', default: Object.keys(JOBS).join() },
    events: { type: 'string', default: '100000' },
    singles: { type: 'string', default: '20000' },
    labels: { type: 'string', default: '5e6' },
  },
});
const jobs = z.array(z.enum(Object.keys(JOBS))).parse(values.jobs.split(','));
const thousands = z.coerce.number().positive().multipleOf(BULK_EVENTS);
const { events, singles, labels } = z
  .object({ events: thousands, singles: thousands, labels: thousands })
  .parse(values);
const baseline = (): string => resolve(values.baseline ?? assert.fail('this job needs --baseline'));

console.log(describeMachine());
if (values.dir !== undefined) mkdirSync(values.dir, { recursive: true });
for (const name of jobs) await withProcesses(JOBS[name]!);

/** `seconds` has the CPU time of this build, and then that of the baseline. */
function compare(name: string, count: number, seconds: readonly number[], ratioMax?: number): void {
  const [own, other] = seconds.map((one) => ((1e6 * one) / count).toFixed(1));
  const ratio = seconds[0]! / seconds[1]!;
  const text = `${name}: ${own} µs of CPU each, baseline ${other}, ratio ${ratio.toFixed(3)}`;
  if (ratioMax === undefined) console.log(text);
  else report(text, `at most ${ratioMax}`, ratio <= ratioMax);
}

function startAudit(processes: Processes, build: string, path: string, qed: Qed, target = qed.url) {
  return processes.start(['audit', target, '--trust', qed.vkey, '--memory', '1G', '--state-dir', path], {
    executable: join(build, 'dist/bin/qed'),
    env: { QED_API_KEY: API_KEY, XDG_CONFIG_HOME: `${path}-config` },
  });
}

/** Lets one process run at a time, until all have ended. */
async function takeTurns(children: readonly RunningProcess[]): Promise<void> {
  // A process disappears a little before its output ends.
  const running = () => children.filter((child) => child.isRunning() && existsSync(`/proc/${child.pid}`));
  for (let turn = 0; running().length > 0; turn++) {
    for (const [i, { pid }] of running().entries())
      process.kill(pid, i === turn % running().length ? 'SIGCONT' : 'SIGSTOP');
    await sleep(TURN_MS);
  }
}

function auditJob(appends: Appends, ratioMax: number): Job {
  return async (processes, scratch) => {
    const qed = await serveLog(processes, resolve(values.dir ?? scratch), appends, events);
    const size = await qed.size();
    const audits = [ROOT, baseline()].map((build, i) =>
      startAudit(processes, build, join(scratch, `${i}`), qed),
    );
    const measured = Promise.all(audits.map(async (audit) => (await measure(audit, size)).cpu));
    const [seconds] = await Promise.all([measured, takeTurns(audits)]);
    compare(`audit of ${size} events of ${appends} appends`, size, seconds, ratioMax);
    await qed.stop('SIGTERM');
  };
}

async function modelJob(_processes: Processes, scratch: string): Promise<void> {
  const [audit, node, other] = await modelSeconds(scratch, [
    { build: ROOT, isAudit: true },
    { build: ROOT, isAudit: false },
    { build: baseline(), isAudit: true },
  ]);
  compare("the model of an audit's 100 million keys at 1G", MODEL_KEYS, [audit!, other!], 0.35);
  compare("the same with a node's memory", MODEL_KEYS, [node!, other!]);
}

/** Includes the background work that appends have started. */
async function cpuSeconds(node: Qed): Promise<number> {
  await untilIdle(node.pid());
  return cpuSecondsOf(node.pid())!;
}

/** Appends --events in bulk, and then --singles one by one. */
async function appendsJob(processes: Processes, scratch: string): Promise<void> {
  const nodes: Qed[] = [];
  for (const build of [ROOT, baseline()])
    nodes.push(await startWithRules(processes, join(scratch, `${nodes.length}`), { build }));

  async function append(appends: Appends, first: number, count: number, turnEvents: number): Promise<void> {
    const before = await Promise.all(nodes.map(cpuSeconds));
    for (let turn = 0, at = first; at < first + count; turn++, at += turnEvents) {
      const requests = [...requestsOf(appends, at, at + turnEvents)];
      for (const node of turn % 2 ? nodes : nodes.toReversed()) await sendAll(node, 1, requests.values());
    }
    const seconds = await Promise.all(nodes.map(async (node, i) => (await cpuSeconds(node)) - before[i]!));
    compare(`a node's ${appends} appends of ${count} events`, count, seconds, 1.05);
  }

  await append('bulk', 0, events, BULK_EVENTS);
  await append('single', events, singles, 200);
}

async function memoryJob(processes: Processes, scratch: string): Promise<void> {
  const { qed, archive } = await serveLabelledLog(processes, resolve(values.dir ?? scratch), labels);
  for (const [name, target] of Object.entries({ archive, node: qed.url })) {
    const path = join(scratch, name);
    const size = await qed.size();
    const { peak, text, stdout } = await measure(startAudit(processes, ROOT, path, qed, target), size);
    const result = `audit of the ${name} with full trees: ${text}, peak ${Math.round(peak / MIB)} MiB`;
    report(result, 'within --memory 1G', peak <= MEMORY_MIN);
    assert(hasSpilled(path), 'the trees were not full: raise --labels');
    if (target === archive) assert.match(stdout, /state snapshot of \d+ entries matches/);
  }
  await qed.stop('SIGTERM');
}
