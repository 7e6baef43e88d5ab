// `npm run bench growth -- saas [--dir DIRECTORY] [--sizes N,N] [--cache-sizes SIZE,SIZE]
// [--memory SIZE] [--only grow|measure] [--log N] [--jobs A,B]`: grows a small and a large log with
// the shape of a SaaS, and compares what the same small tenant costs in both. Then it checks, kills
// and recovers each log, and erases a tenant. Exits with 1 if a target is missed, or if a job
// cannot run. Needs Linux.
//
// With --dir, the same command resumes an interrupted run. --jobs selects stages of growing and
// jobs, and --log the size of the one log to grow or operate. Every job but `erase` can be
// repeated, also with a later build or another --memory: what it appends changes no checked answer.
//
// The shape:
// - 10,000 tenants have events by Zipf's law. Each has a plan of 30 days, or of 1, 2 or 3 years.
// - The events span three years, and half of them have expired. They have about 250 bytes, and the
//   audit preset indexes their actor, action, target and day.
// - The measured tenant has one event a week at both sizes: 104 are live, and 52 have expired. They
//   are spread over the whole log, so the larger log has them in more segments.
//
// The node, its segments, columns, index and expiry are real, and only its wall clock is set. These
// choices make growing cheaper than three years of service:
// - Events arrive in requests of up to 10,000, and in sessions of eight by one person on two
//   objects. Single appends take more disk, and put more tenants into a segment.
// - The clock advances a fortnight at a time, because each jump makes the node scrub a segment. A
//   segment therefore has fewer files of payloads than if its events had been logged day by day.
// - The node expires events once, at the end, when its clock is confirmed.
// - The node gets its archive after that. It thus uploads one state snapshot instead of dozens, and
//   the archive has one where it would normally have two. With --cache-sizes, the node evicts as
//   it uploads, so the disk never holds all events twice.
// - The archive is a directory, which has none of the latency of S3.
// - No plan changes, and receipts are not verified.
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { withProcesses } from '../../../e2e/harness/processes.ts';
import { describeMachine } from '../../machine.ts';
import { grow, STAGES } from './grow.ts';
import { measureInTurns, PAIRED_JOBS } from './measure.ts';
import { operate, SINGLE_JOBS } from './operate.ts';
import { openSaasLog } from './saas-log.ts';

const JOB_NAMES = [...STAGES, ...PAIRED_JOBS, ...SINGLE_JOBS];

const { values } = parseArgs({
  args: process.argv.slice(3),
  options: {
    dir: { type: 'string' },
    sizes: { type: 'string', default: '1e6,10e6' },
    'cache-sizes': { type: 'string' },
    only: { type: 'string' },
    log: { type: 'string' },
    jobs: { type: 'string', default: JOB_NAMES.join() },
    memory: { type: 'string', default: '2G' },
  },
});
const count = z.coerce.number().int().min(1_000);
const { sizes, cacheSizes, only, chosen, jobs } = z
  .object({
    sizes: z
      .tuple([count, count])
      .refine(([small, large]) => small < large, 'expected the smaller size first'),
    cacheSizes: z.tuple([z.string(), z.string()]).optional(),
    only: z.enum(['grow', 'measure']).optional(),
    chosen: count.optional(),
    jobs: z.array(z.enum(JOB_NAMES)),
  })
  .refine(
    ({ sizes, chosen }) => chosen === undefined || sizes.includes(chosen),
    '--log must be one of --sizes',
  )
  .parse({
    sizes: values.sizes.split(','),
    cacheSizes: values['cache-sizes']?.split(','),
    only: values.only,
    chosen: values.log,
    jobs: values.jobs.split(','),
  });
const hasAny = (names: readonly string[]): boolean => names.some((name) => jobs.includes(name));

console.log(`${describeMachine()}, --memory ${values.memory}`);
await withProcesses(async (processes, temporary) => {
  const directory = resolve(values.dir ?? temporary);
  const logs = sizes.map((size, at) =>
    openSaasLog(processes, directory, { size, memory: values.memory, cacheSize: cacheSizes?.[at] }),
  );
  const selected = logs.filter(({ size }) => size === (chosen ?? size));
  if (only !== 'measure') for (const log of selected) await grow(log, jobs);
  if (only === 'grow') return;
  if (hasAny(PAIRED_JOBS)) await measureInTurns(logs, jobs);
  if (hasAny(SINGLE_JOBS)) for (const log of selected) await operate(log, jobs);
});
