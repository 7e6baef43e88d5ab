// What the scope `application` may change in a retention policy: the lifetime of one named tenant,
// which is that customer's plan. Its key may be stolen, so no change lets a logged event go sooner.
import { QedError } from '../../../core/base/errors.ts';
import { type RetentionPolicy } from '../../../core/protocol/system-events/log-view.ts';
import { type RetentionChange } from './change.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** 30 years with their leap days. A lifetime beyond that is probably in the wrong unit. */
const PLAN_LIFETIME_MAX_MS = 10_958 * DAY_MS;
export const PLAN_CHANGES_PER_HOUR = 1_000;

const formatLifetime = (ms: number): string => (ms % DAY_MS === 0 ? `${ms / DAY_MS}d` : `${ms}ms`);

function forbidden(what: string, hint: string): QedError {
  return new QedError('forbidden', `an API key with the scope application cannot ${what}`, { hint });
}

/** Throws unless the change has only a tenant and a lifetime that `defaults` allows. */
export function checkPlanChange(change: RetentionChange, defaults: RetentionPolicy | undefined): void {
  const { tenant, lifetimeMs, minimumAgeMs, hold, confirmDeletion } = change;
  if (tenant === undefined)
    throw forbidden('change the default policy', 'Name a tenant, or use an API key with the scope admin.');
  if (hold !== undefined || minimumAgeMs !== undefined)
    throw forbidden('set a hold or a minimum age', 'Use an API key with the scope admin.');
  if (confirmDeletion === true)
    throw forbidden(
      'confirm a deletion',
      'Omit confirmDeletion, or --yes: the shorter lifetime then applies to new events.',
    );
  if (lifetimeMs === undefined)
    throw new QedError('bad-request', 'cannot set the retention policy: lifetimeMs is missing');
  const shortestMs = defaults?.lifetimeMs ?? 0;
  if (shortestMs === 0)
    throw forbidden(
      "set a lifetime while the log's default is forever",
      'Make your shortest plan the default, with an admin key: qed retention set --lifetime 90d',
    );
  // The application could not take back a lifetime that is too long.
  if (lifetimeMs === 0)
    throw forbidden(
      'set a lifetime of 0, which keeps events forever',
      'Send the lifetime of the plan, in milliseconds. To keep events forever, use an API key with the scope admin.',
    );
  if (lifetimeMs > Math.max(PLAN_LIFETIME_MAX_MS, shortestMs))
    throw forbidden(
      `set a lifetime of ${formatLifetime(lifetimeMs)}, above both 30 years and the log's default`,
      'lifetimeMs is in milliseconds. If the lifetime is right, use an API key with the scope admin.',
    );
  if (lifetimeMs < shortestMs)
    throw forbidden(
      `set a lifetime of ${formatLifetime(lifetimeMs)}, below the log's default of ${formatLifetime(shortestMs)}`,
      'lifetimeMs is in milliseconds. If the lifetime is right, make your shortest plan the default, with an admin key and qed retention set --lifetime.',
    );
}

/**
 * A token bucket for the plan changes on one node. Every node keeps every policy in memory, so
 * policies must be far scarcer than events. `now` is monotonic, in milliseconds.
 */
export function createPlanChangeLimit(now: () => number): () => void {
  const intervalMs = HOUR_MS / PLAN_CHANGES_PER_HOUR;
  /** The time at which the bucket is full again. */
  let fullAt = -Infinity;
  return () => {
    const time = now();
    const next = Math.max(fullAt, time) + intervalMs;
    const waitMs = next - time - HOUR_MS;
    if (waitMs > 0)
      throw new QedError(
        'rate-limited',
        `cannot set the retention policy: applications may set ${PLAN_CHANGES_PER_HOUR} per hour`,
        {
          hint: 'Set a lifetime only when a plan changes. An API key with the scope admin has no limit.',
          retryAfterSeconds: Math.ceil(waitMs / 1_000),
        },
      );
    fullAt = next;
  };
}
