// Decides when the feed needs its operator, for GET /health.
import { APPLY_SETTINGS } from '../../server/http-toolkit/apply-settings.ts';
import {
  HEALTH_GRACE_MS,
  STARTING,
  unusableLog,
  unverifiedLog,
  type HealthProblem,
} from '../../server/http-toolkit/monitoring-routes.ts';
import { type DaemonStatus, type ProblemSource } from './daemon.ts';

const PROBLEMS: Readonly<Record<Exclude<ProblemSource, 'log'>, HealthProblem>> = {
  cosignatures: {
    code: 'cosignatures-old',
    message: 'the cosignatures of the log are older than --max-age',
    remedy: 'Check that the witnesses run, and that the node reaches them.',
  },
  state: {
    code: 'state-unwritable',
    message: 'delivery is paused, because the feed cannot save its positions',
    remedy: 'Free space on the disk of --state-dir or --cursor, and check that the feed may write there.',
  },
  list: {
    code: 'list-unreadable',
    message: 'the list of feeds cannot be read',
    remedy: `Check that the file or URL of --list has a valid list, and that the application accepts the feed secret. ${APPLY_SETTINGS}`,
  },
  events: {
    code: 'events-unreadable',
    message: 'a feed is paused at an event that cannot be read',
    remedy: 'Read the output of the feed. If the log lacks payloads, run qed archive repair.',
  },
  delivery: {
    code: 'delivery-failing',
    message: 'events cannot be delivered, and no customer is at fault',
    remedy: `Read the output of the feed. Check --names-url, the feed's own AWS credentials, or --post. ${APPLY_SETTINGS}`,
  },
};

export function problemsOf({ size, list, violation, problem }: DaemonStatus, now: number): HealthProblem[] {
  if (violation) return [unverifiedLog(violation.code)];
  const hasStarted = size !== undefined && list.readAt !== undefined;
  if (!problem) return hasStarted ? [] : [STARTING];
  if (hasStarted && now - problem.since < HEALTH_GRACE_MS) return [];
  return [problem.source === 'log' ? unusableLog(problem.cause.code) : PROBLEMS[problem.source]];
}
