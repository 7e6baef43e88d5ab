// --every turns a command into a service that repeats it, for platforms without a scheduler.
import { type InferredOptionTypes } from 'yargs';
import { parseDuration } from '../../../src/core/base/duration.ts';
import { type Verdict } from '../../../src/core/base/verdict.ts';
import { usage } from '../flags.ts';
import { type ProcessContext } from '../process-context.ts';
import { readTrust } from '../trust-flag.ts';
import type { Plan } from './schedule.ts';

const PORTS = { backup: 18600, audit: 18700 } as const;

export const everyOptions = (name: Plan['name']) =>
  ({
    every: {
      type: 'string',
      describe: `Keep running, and repeat the ${name} at this interval, such as 1d; requires --state-dir`,
    },
    'metrics-addr': {
      type: 'string',
      describe: 'With --every: listen address for health checks and metrics',
      defaultDescription: `127.0.0.1:${PORTS[name]}, or a free port`,
    },
  }) as const;

interface JobFlags extends InferredOptionTypes<ReturnType<typeof everyOptions>> {
  readonly 'state-dir': string | undefined;
  readonly trust: string;
  readonly forget: boolean;
}

export interface Job {
  readonly name: Plan['name'];
  /** The locations that the job reads and writes. A success for others does not count. */
  readonly subject: string;
  /** Does the work once, and prints its verdict. */
  readonly run: (context: ProcessContext) => Promise<Verdict>;
}

export async function runOnceOrEvery(job: Job, flags: JobFlags, context: ProcessContext): Promise<void> {
  if (flags.every === undefined) {
    await job.run(context);
    return;
  }
  const everyMs = parseDuration(flags.every);
  const directory = flags['state-dir'];
  if (everyMs === undefined) throw usage('--every: expected a duration, such as 12h or 7d');
  if (directory === undefined) throw usage('--every requires --state-dir, to remember the last run');
  if (flags.forget) throw usage('--forget cannot be combined with --every: no run would notice a rollback');
  const { isChild, reportToParent, runChild } = await import('./child.ts');
  // Stored heads and evidence go to the state directory, which may be the only writable one.
  if (isChild()) return reportToParent(() => job.run({ ...context, configHome: directory }));
  readTrust(flags.trust);
  const { serve } = await import('./service.ts');
  const listen = { address: flags['metrics-addr'], port: PORTS[job.name] };
  return serve({ ...job, everyMs, directory, listen, attempt: runChild }, context);
}
