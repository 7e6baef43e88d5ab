// Decides when a repeated job runs, and when a person must look at it. Times are Unix milliseconds.
import { z } from 'zod';
import { backoffMs } from '../../../src/core/base/retry.ts';
import { type HealthProblem } from '../../../src/server/http-toolkit/monitoring-routes.ts';

const MINUTE_MS = 60_000;
const DAY_MS = 24 * 60 * MINUTE_MS;
const RETRY = { initialMs: 2_000, maxMs: 15 * MINUTE_MS };
/** The pause between attempts grows to this many times their duration, which bounds their cost. */
const RETRY_DURATIONS_MAX = 50;
/** Attempts must stay incomplete for this long, because the network may be late after a reboot. */
const INCOMPLETE_MS = 2 * MINUTE_MS;
/** A run may be late by one interval, within these limits. */
const LATE = { minMs: MINUTE_MS / 2, maxMs: DAY_MS };

const setback = z.object({ status: z.enum(['incomplete', 'failed']), code: z.string().optional() });
export const outcomeSchema = z.union([z.object({ status: z.literal('verified') }), setback]);
export type Outcome = z.output<typeof outcomeSchema>;

const timing = z.object({ endedAt: z.number(), durationMs: z.number().min(0) });
export type Timing = z.output<typeof timing>;

export const historySchema = z.object({
  success: timing.optional(),
  /** The attempts since the last success. `since` is the end of the first. */
  failure: z.object({ ...setback.shape, ...timing.shape, since: z.number(), attempts: z.int() }).optional(),
});
export type History = z.output<typeof historySchema>;

export interface Plan {
  readonly name: 'backup' | 'audit';
  readonly everyMs: number;
}

export function record({ success, failure }: History, outcome: Outcome, run: Timing): History {
  if (outcome.status === 'verified') return { success: run };
  // Only a success ends a failed verification. An outage must not hide it.
  const { status, code } = failure?.status === 'failed' && outcome.status !== 'failed' ? failure : outcome;
  const since = Math.min(failure?.since ?? Infinity, run.endedAt);
  return { success, failure: { status, code, ...run, since, attempts: (failure?.attempts ?? 0) + 1 } };
}

/** The history of a new process: a restart follows a remedy, so the backoff begins again. */
export function restarted({ success, failure }: History): History {
  return { success, failure: failure && { ...failure, attempts: 0 } };
}

/** The time until the next run; 0 if it is due. */
export function delayMs({ everyMs }: Plan, { success, failure }: History, now: number): number {
  const last = failure ?? success;
  // A time in the future is from a wrong clock.
  if (!last || last.endedAt > now) return 0;
  return Math.max(0, last.endedAt + Math.min(everyMs, failure ? retryMs(failure) : everyMs) - now);
}

function retryMs({ status, attempts, durationMs }: NonNullable<History['failure']>): number {
  if (attempts === 0) return 0;
  const maxMs = Math.max(RETRY.maxMs, RETRY_DURATIONS_MAX * durationMs);
  // A failed verification must last until a monitor has seen it.
  if (status === 'failed') return maxMs;
  return backoffMs(attempts - 1, { initialMs: Math.max(RETRY.initialMs, durationMs), maxMs });
}

export function problemsOf(
  { name, everyMs }: Plan,
  { success, failure }: History,
  now: number,
): HealthProblem[] {
  // `docker compose restart` would keep the old settings.
  const restart = `restart the ${name} service, which retries at once. Under Compose, run docker compose up --detach --force-recreate ${name}`;
  const cause = failure?.code === undefined ? '' : ` (${failure.code})`;
  const problem = (kind: string, message: string, remedy: string) => [
    { code: `${name}-${kind}`, message, remedy },
  ];
  if (failure?.status === 'failed')
    return problem(
      'failed',
      `the archive failed verification during the ${name}${cause}`,
      `Keep the backup and the state directory, and read the output of the service. After a recovery, install the new trust file; for damaged files, run qed archive repair. Then ${restart}.`,
    );
  if (failure && (!success || failure.endedAt - failure.since >= Math.min(everyMs, INCOMPLETE_MS)))
    return problem(
      'incomplete',
      `the ${name} could not be completed${cause}`,
      `${remedyFor(failure.code)} Then ${restart}.`,
    );
  const unstick = `If it takes much longer than it should, read its output, and ${restart}.`;
  if (!success) return problem('pending', `the first ${name} has not finished`, `Wait. ${unstick}`);
  const lateMs = Math.min(Math.max(everyMs, LATE.minMs), LATE.maxMs) + success.durationMs;
  if (Math.abs(now - success.endedAt) <= everyMs + lateMs) return [];
  return problem(
    'overdue',
    `the last successful ${name} ended at ${new Date(success.endedAt).toISOString()}`,
    `The next ${name} is late. ${unstick}`,
  );
}

function remedyFor(code: string | undefined): string {
  if (code === 'head-rollback')
    return 'The archive lacks events that it had before. Keep the backup and the state directory, find out who changed the archive, and run qed archive repair.';
  if (code === 'archive-silent')
    return "The archive was copied, but the log has not written it for over a day, which is expected only if the log is down. If the log runs, check the node's health, and that this service has the node's location and store address.";
  return 'Read the output of the service. Check its access to the archive and its free disk space; for missing or damaged files, run qed archive repair.';
}
