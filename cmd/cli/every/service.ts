// The loop of a repeated job, its state file, and its health checks and metrics.
import { readFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { Registry } from 'prom-client';
import { z } from 'zod';
import { tryLock } from '../../../src/server/archive/store/untrusted-paths.ts';
import { writeFileAtomic } from '../../../src/core/base/atomic-file.ts';
import { QedError, reasonOf } from '../../../src/core/base/errors.ts';
import { makeDirectorySync } from '../../../src/core/base/make-directory.ts';
import { gauges } from '../../../src/core/base/metrics.ts';
import { repeat, sleep } from '../../../src/core/base/sleep.ts';
import { decodeJson } from '../../../src/core/crypto/encoding.ts';
import { createApp, type App, type AppOptions } from '../../../src/server/http-toolkit/create-server.ts';
import { formatAddress, listen } from '../../../src/server/http-toolkit/listen.ts';
import {
  healthRoute,
  livenessRoute,
  metricsRoute,
  PROBE,
} from '../../../src/server/http-toolkit/monitoring-routes.ts';
import { software } from '../../version/version.ts';
import { offerHealthCheck } from '../container-health.ts';
import { createLogger, readListenAddress, waitForShutdown } from '../daemon.ts';
import { type ProcessContext } from '../process-context.ts';
import {
  delayMs,
  historySchema,
  problemsOf,
  record,
  restarted,
  type History,
  type Outcome,
  type Plan,
} from './schedule.ts';

/** Timers follow neither a suspended machine nor a corrected clock. */
const SLEEP_MS_MAX = 60_000;

export interface ServiceOptions extends Plan {
  readonly subject: string;
  readonly directory: string;
  readonly listen: { readonly address: string | undefined; readonly port: number };
  /** Runs the job once, and never rejects. */
  readonly attempt: (signal: AbortSignal) => Promise<Outcome>;
}

type ServiceContext = Pick<ProcessContext, 'defer' | 'now'>;

export async function serve(options: ServiceOptions, context: ProcessContext): Promise<void> {
  const shutdown = waitForShutdown();
  const address = await startService(options, context, createLogger('info', { hasBanner: true }));
  context.out(`${software} repeats the ${options.name} of ${options.subject}; see http://${address}/health`);
  offerHealthCheck(address);
  await shutdown;
}

/** Runs until the command ends. Returns the address of the health checks. */
export async function startService(
  options: ServiceOptions,
  { defer, now }: ServiceContext,
  logger: NonNullable<AppOptions['logger']>,
): Promise<string> {
  const { name, subject, directory, attempt } = options;
  const wanted = readListenAddress('--metrics-addr', options.listen.address, options.listen.port, {
    allowPortFallback: true,
  });
  defer(await lock(directory));
  const path = join(directory, 'schedule.json');
  let history = restarted(await readHistory(path, subject));

  async function step(signal: AbortSignal): Promise<void> {
    const startedAt = now();
    const delay = delayMs(options, history, startedAt);
    if (delay > 0) return sleep(Math.min(delay, SLEEP_MS_MAX), signal);
    logger.info(`starting the ${name}`);
    const outcome = await attempt(signal);
    // A run that a shutdown has interrupted is still due.
    if (signal.aborted && outcome.status === 'incomplete') return;
    const endedAt = now();
    history = record(history, outcome, { endedAt, durationMs: Math.max(0, endedAt - startedAt) });
    const next = new Date(endedAt + delayMs(options, history, endedAt)).toISOString();
    logger[outcome.status === 'verified' ? 'info' : 'error']({ ...outcome, next }, `the ${name} has ended`);
    // A full disk must not end the health checks. The next process repeats an unrecorded run.
    await writeFileAtomic(path, `${JSON.stringify({ subject, ...history }, undefined, 2)}\n`).catch(
      (error: unknown) => logger.error(`cannot write ${path}: ${reasonOf(error)}`),
    );
  }

  const app = await buildJobApi(options, () => history, now, logger);
  defer(() => app.close());
  const address = formatAddress(await listen(app, wanted));
  defer(repeat(0, step));
  return address;
}

async function lock(directory: string): Promise<() => unknown> {
  let unlock;
  try {
    makeDirectorySync(directory);
    unlock = await tryLock(resolve(directory, 'schedule.lock'));
  } catch (cause) {
    const hint = 'Set --state-dir to a writable directory.';
    throw new QedError('store-failed', `cannot lock ${directory}: ${reasonOf(cause)}`, { cause, hint });
  }
  if (unlock) return unlock;
  throw new QedError('store-locked', `${directory} is in use by another command with --every`, {
    hint: 'Stop that command, or give each its own --state-dir.',
  });
}

/** An unusable file counts as no history, so the job runs at once and is not healthy before. */
async function readHistory(path: string, subject: string): Promise<History> {
  const json = await readFile(path, 'utf8').then(decodeJson, () => undefined);
  return historySchema.extend({ subject: z.literal(subject) }).safeParse(json).data ?? {};
}

async function buildJobApi(
  plan: Plan,
  history: () => History,
  now: () => number,
  logger: AppOptions['logger'],
): Promise<App> {
  const problems = () => problemsOf(plan, history(), now());
  const app = await createApp({ access: () => ({ keys: [] }), allowedHosts: ['*'], logger });
  livenessRoute(app);
  // The probes ignore the job's outcome, because a supervisor would restart it in a loop.
  for (const path of ['/readyz', '/healthcheck'])
    app.get(path, { config: PROBE }, () => ({ status: 'ready' }));
  healthRoute(app, problems);
  const registry = new Registry();
  gauges(
    registry,
    'qed_job_healthy',
    '0 while the backup or audit has failed, is overdue, or has never succeeded.',
    'task',
    () => [[plan.name, Number(problems().length === 0)]],
  );
  gauges(
    registry,
    'qed_job_last_success_timestamp_seconds',
    'When the last successful run ended, in Unix time; 0 if there is none.',
    'task',
    () => [[plan.name, (history().success?.endedAt ?? 0) / 1000]],
  );
  gauges(
    registry,
    'qed_job_last_success_duration_seconds',
    'How long the last successful run took.',
    'task',
    () => [[plan.name, (history().success?.durationMs ?? 0) / 1000]],
  );
  metricsRoute(app, registry);
  return app;
}
