// A failure that is retried with backoff.
import { backoffMs } from '../../../core/base/retry.ts';

export const DESTINATION_BACKOFF = { initialMs: 200, maxMs: 30_000 };
const OWN_BACKOFF = { initialMs: 200, maxMs: 5_000 };

export interface Trouble<Cause> {
  readonly cause: Cause;
  readonly since: number;
  readonly attempts: number;
  readonly retryAt: number;
}

export const isDue = (trouble: Trouble<unknown> | undefined, now: number): boolean =>
  now >= (trouble?.retryAt ?? 0);

/** Records a failed attempt, which follows those of `before`. */
export function nextTrouble<Cause>(
  before: Trouble<Cause> | undefined,
  cause: Cause,
  now: number,
  random: () => number,
  backoff = OWN_BACKOFF,
): Trouble<Cause> {
  const { since = now, attempts = 0 } = before ?? {};
  return { cause, since, attempts: attempts + 1, retryAt: now + backoffMs(attempts, backoff, random) };
}
