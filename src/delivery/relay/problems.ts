// Decides when the relay needs a person, for GET /health.
import { APPLY_SETTINGS } from '../../server/http-toolkit/apply-settings.ts';
import {
  HEALTH_GRACE_MS,
  STARTING,
  unusableLog,
  unverifiedLog,
  type HealthProblem,
} from '../../server/http-toolkit/monitoring-routes.ts';
import { OutboxError } from './outbox.ts';
import { type RelayStatus } from './relay.ts';

const OLD_SECONDS = 300;
const READ_ERRORS = 'SELECT id, error FROM qed.outbox WHERE version IS NULL';

const isLasting = (seconds: number): boolean => seconds * 1000 >= HEALTH_GRACE_MS;

export function problemsOf(status: RelayStatus): HealthProblem[] {
  const problems = [deliveryProblem(status), backlogProblem(status)].filter((one) => one !== undefined);
  return problems.length > 0 || (status.hasConnected && status.backlog) ? problems : [STARTING];
}

function deliveryProblem({
  hasConnected,
  failure,
  unmeasuredSeconds,
}: RelayStatus): HealthProblem | undefined {
  if (failure?.error.kind === 'verification') return unverifiedLog(failure.error.code);
  if (!failure || (hasConnected && !isLasting(failure.seconds)))
    return isLasting(unmeasuredSeconds) ? unusableDatabase() : undefined;
  const { error } = failure;
  return error instanceof OutboxError ? unusableDatabase(error.hint) : unusableLog(error.code);
}

function unusableDatabase(remedy = 'Read the output of the relay, and check PostgreSQL.'): HealthProblem {
  return {
    code: 'database-unavailable',
    message: 'the relay cannot use the table qed.outbox',
    remedy: `${remedy} ${APPLY_SETTINGS}`,
  };
}

function backlogProblem({ backlog }: RelayStatus): HealthProblem | undefined {
  if (!backlog) return undefined;
  if (backlog.rejected > 0)
    return {
      code: 'rows-rejected',
      message: `the log has rejected ${backlog.rejected} of the events in the outbox`,
      remedy: `See why with: ${READ_ERRORS}. Correct the cause, or delete those rows. They are retried within 5 minutes.`,
    };
  if (backlog.oldestSeconds <= OLD_SECONDS) return undefined;
  return {
    code: 'outbox-old',
    message: `an event has waited in the outbox for ${Math.floor(backlog.oldestSeconds / 60)} minutes`,
    remedy: `Check the health of the node. If it is healthy, see why events wait with: ${READ_ERRORS}.`,
  };
}
