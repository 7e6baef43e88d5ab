// `npm run bench growth -- [--dir DIRECTORY] [--sizes N,N] [--jobs A,B] [--again] [--memory SIZE]
// [--copies-to N] [--baseline ROOT]`: grows one log with an archive, and measures its jobs at each
// size. Prints a table, and exits with 1 if a target is missed. Needs Linux and Chromium.
//
// With --dir, the same command resumes an interrupted run. --again repeats the jobs at the size
// that the log has. The import stops while 15 GB of the disk remain, and measures that size.
// The jobs that copy the log run up to --copies-to. --baseline is another built checkout.
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { withProcesses } from '../../e2e/harness/processes.ts';
import { commit, describeMachine } from '../machine.ts';
import { BULK_EVENTS } from '../servers.ts';
import { audit, auditor, joinNode, restore } from './copy-jobs.ts';
import { growTo, openGrowingLog, untilSettled, type GrowingLog } from './growing-log.ts';
import * as node from './node-jobs.ts';
import { printReport } from './report.ts';

type Job = (log: GrowingLog, size: number) => node.Figures | Promise<node.Figures>;

const COPY_JOBS = { join: joinNode, restore, audit, auditor };

/** In the order in which they run. `cold` empties the page cache, and `restart` appends events. */
const JOBS: Readonly<Record<string, Job>> = {
  bulk: node.bulk,
  disk: node.disk,
  warm: node.warm,
  screen: node.screen,
  export: node.exportTenant,
  whole: node.wholeLog,
  baseline: (log) => node.baseline(log, options.baseline!),
  ...COPY_JOBS,
  cold: node.cold,
  erase: node.erase,
  // After the erasure, because a count also says how many events are erased.
  day: node.day,
  restart: node.restart,
  memory: node.memory,
};

const listOf = <Item>(item: z.ZodType<Item, string>) =>
  z
    .string()
    .transform((text) => text.split(',').filter(Boolean))
    .pipe(z.array(item));
const count = z.string().transform(Number).pipe(z.number().int().positive().multipleOf(BULK_EVENTS));

const { values } = parseArgs({
  options: {
    dir: { type: 'string' },
    sizes: { type: 'string', default: '1e6,10e6,100e6' },
    jobs: { type: 'string', default: Object.keys(JOBS).join() },
    again: { type: 'boolean', default: false },
    memory: { type: 'string', default: '4G' },
    'copies-to': { type: 'string', default: '10e6' },
    baseline: { type: 'string' },
  },
});
const options = {
  ...values,
  ...z
    .object({ sizes: listOf(count), jobs: listOf(z.enum(Object.keys(JOBS))), 'copies-to': count })
    .parse(values),
};

function isWanted(name: string, size: number): boolean {
  if (name === 'baseline' && options.baseline === undefined) return false;
  return options.jobs.includes(name) && !(name in COPY_JOBS && size > options['copies-to']);
}

async function measure(log: GrowingLog, size: number): Promise<void> {
  const { sizes } = log.progress;
  for (const [name, job] of Object.entries(JOBS)) {
    if (!isWanted(name, size) || (sizes[size]?.[name] && !options.again)) continue;
    await untilSettled(log.qed);
    const figures = await job(log, size);
    sizes[size] = { ...sizes[size], [name]: { commit: COMMIT, figures } };
    log.save();
    const texts = Object.entries(figures).map(
      ([figure, value]) => `${figure} ${Number(value.toPrecision(3))}`,
    );
    console.log(`${size} events, ${name}: ${texts.join(', ')}`);
  }
}

const COMMIT = commit();
console.log(`${describeMachine()}, --memory ${options.memory}`);
await withProcesses(async (processes, directory) => {
  const log = await openGrowingLog(processes, resolve(options.dir ?? directory), options.memory);
  const { progress } = log;
  for (const size of options.sizes.toSorted((a, b) => a - b)) {
    // The log has left this size behind. Only steps count, because jobs append too.
    if (progress.steps.some(({ end }) => end > size)) continue;
    if (await growTo(log, size)) await measure(log, size);
    else {
      console.log(`the disk has no room for ${size} events`);
      await measure(log, progress.steps.at(-1)?.end ?? 0);
      break;
    }
  }
  console.log();
  printReport(progress.sizes, (await log.qed.metric('qed_memory_limit_bytes')) / 2 ** 20);
  log.save();
  await log.qed.stop('SIGTERM');
});
