// What the scope `application` may change in a retention policy: the lifetime of one named tenant,
// which is that customer's plan. Its key may be stolen, so no change lets a logged event go sooner.
import { QedError } from '../../../core/base/errors.ts';
import { Lru } from '../../../core/base/lru.ts';
import { type RetentionPolicy } from '../../../core/protocol/system-events/log-view.ts';
import { type RetentionChange } from './change.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** 30 years with their leap days. A lifetime beyond that is probably in the wrong unit. */
const PLAN_LIFETIME_MAX_MS = 10_958 * DAY_MS;
export const PLAN_CHANGES_PER_HOUR = 1_000;
export const TENANT_PLAN_CHANGES_PER_HOUR = 20;
/** The part of each limit that unchanged plans can use. */
const REPEAT_SHARE = 1 / 2;

const formatLifetime = (ms: number): string => (ms % DAY_MS === 0 ? `${ms / DAY_MS}d` : `${ms}ms`);

function forbidden(what: string, hint: string): QedError {
  return new QedError('forbidden', `an API key with the scope application cannot ${what}`, { hint });
}

/** Throws unless the change has only a tenant and a lifetime that `defaults` allows. */
export function checkPlanChange(
  change: RetentionChange,
  defaults: RetentionPolicy | undefined,
): asserts change is RetentionChange & { readonly tenant: string } {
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

/** Counts a plan that is about to be logged, or throws. A repeat is the tenant's current plan. */
export type AdmitPlan = (tenant: string, isRepeat: boolean) => void;

/** A token bucket that holds an hour's tokens. */
class HourlyBucket {
  readonly #intervalMs: number;
  /** The time at which the bucket is full again. */
  #fullAt = -Infinity;

  constructor(perHour: number) {
    this.#intervalMs = HOUR_MS / perHour;
  }

  /** How long until a token is left within this share of the bucket. Not positive if one is. */
  waitMs(time: number, share: number): number {
    return Math.max(this.#fullAt - time, 0) + this.#intervalMs - share * HOUR_MS;
  }

  take(time: number): void {
    this.#fullAt = Math.max(this.#fullAt, time) + this.#intervalMs;
  }
}

/**
 * Limits the plans that applications set on one node. Every node keeps every policy in memory, so
 * policies must be far scarcer than events. A repeat is logged too, because its sender verifies it
 * by its nonce, but repeats leave half of each limit to changes. `now` is monotonic, in ms.
 */
export function createPlanChangeLimit(now: () => number): AdmitPlan {
  const ofNode = new HourlyBucket(PLAN_CHANGES_PER_HOUR);
  // An hour admits at most twice the node's limit, so an evicted bucket is full again.
  const ofTenants = new Lru<string, HourlyBucket>(3 * PLAN_CHANGES_PER_HOUR);
  return (tenant, isRepeat) => {
    const time = now();
    const share = isRepeat ? REPEAT_SHARE : 1;
    const ofTenant = ofTenants.peek(tenant) ?? new HourlyBucket(TENANT_PLAN_CHANGES_PER_HOUR);
    const [tenantMs, nodeMs] = [ofTenant.waitMs(time, share), ofNode.waitMs(time, share)];
    const waitMs = Math.max(tenantMs, nodeMs);
    if (waitMs > 0) {
      const limit =
        tenantMs >= nodeMs
          ? `${TENANT_PLAN_CHANGES_PER_HOUR} plans for one tenant`
          : `${PLAN_CHANGES_PER_HOUR} plans`;
      throw new QedError(
        'rate-limited',
        `cannot set the retention policy: applications may set ${limit} per hour${isRepeat ? ', and an unchanged plan is refused from half of that' : ''}`,
        {
          hint: 'Set a lifetime only when a plan changes. An API key with the scope admin has no limit.',
          retryAfterSeconds: Math.ceil(waitMs / 1_000),
        },
      );
    }
    ofNode.take(time);
    ofTenants.get(tenant, () => ofTenant).take(time);
  };
}
