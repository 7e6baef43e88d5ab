// Retention policies. Apply and replay judge each event by the view at its own version.
import { encodeHex } from '../../crypto/encoding.ts';
import { KIND } from '../entry-kinds.ts';
import { SKEW_MS } from '../limits.ts';
import { DEFAULT_TENANT_ID } from '../tenant.ts';
import { readNumber, readOneOf, readTenant, saltedCodec, type Salted } from './codec.ts';
import { type SystemEvent } from './system-event.ts';
import { inherited, type LoggedPolicy, type LogView, type RetentionPolicy } from './log-view.ts';

/** How long a superseded minimum age stays in force. */
export const MINIMUM_AGE_DELAY_MS = 7 * 24 * 3_600_000;

export const retentionEvent: SystemEvent<Salted<RetentionPolicy>> = {
  name: 'retention',
  kind: KIND.retention,
  ...saltedCodec<RetentionPolicy>(({ hold, lifetimeMs, minimumAgeMs, tenant }) => ({
    hold: readOneOf(hold, 'hold', [true, false]),
    lifetimeMs: readNumber(lifetimeMs, 'lifetimeMs'),
    minimumAgeMs: readNumber(minimumAgeMs, 'minimumAgeMs'),
    tenant: readTenant(tenant),
  })),
  tenantOf: ({ tenant }) => tenant,
  apply({ salt: _, ...policy }, { version, time, tenantId }, before) {
    const logged = { ...policy, version, time, superseded: effectivePolicy(before, tenantId) };
    return { ...before, policies: before.policies.with(encodeHex(tenantId), logged) };
  },
};

export function effectivePolicy(view: LogView, tenantId: Uint8Array): LoggedPolicy | undefined {
  return inherited(view.policies, tenantId);
}

/**
 * The highest minimum age of this policy and of those superseded within the delay before `time`.
 */
export function minimumAgeAt(effective: LoggedPolicy | undefined, time: number): number {
  let minimum = 0;
  for (let policy = effective; policy; policy = policy.superseded) {
    minimum = Math.max(minimum, policy.minimumAgeMs);
    if (time - policy.time >= MINIMUM_AGE_DELAY_MS) break;
  }
  return minimum;
}

/**
 * `expiresAt` of a client event with a stored payload. Without a payload, `expiresAt` is always 0.
 */
export function expiresAtOf(view: LogView, tenantId: Uint8Array, time: number): number {
  const policy = effectivePolicy(view, tenantId);
  if (!policy || policy.lifetimeMs === 0) return 0;
  return Math.min(time + Math.max(policy.lifetimeMs, minimumAgeAt(policy, time)), Number.MAX_SAFE_INTEGER);
}

/**
 * The policy that began the unbroken hold on a tenant. Holds add up: the tenant's own hold and the
 * default tenant's both apply, and one continues the other if they overlap.
 */
export function holdOn(view: LogView, tenantId: Uint8Array): LoggedPolicy | undefined {
  let own = effectivePolicy(view, tenantId);
  let logWide = effectivePolicy(view, DEFAULT_TENANT_ID);
  let start: LoggedPolicy | undefined;
  while (own?.hold || logWide?.hold) {
    start = (own?.version ?? -1) > (logWide?.version ?? -1) ? own : logWide;
    if (own === start) own = own?.superseded;
    if (logWide === start) logWide = logWide?.superseded;
  }
  return start;
}

/** The time at which the tenant's unbroken hold began, or null if there is no hold. */
export function heldSince(view: LogView, tenantId: Uint8Array): number | null {
  return holdOn(view, tenantId)?.time ?? null;
}

/**
 * True if a hold requires the payload despite its expiry. A hold that began before the expiry has
 * prevented deletion. A hold dated in the future counts too, because that date does not prove that
 * it began later.
 */
export function outlivesExpiry(expiresAt: number, holdStart: number | null, now: number): boolean {
  return holdStart !== null && (holdStart < expiresAt || (expiresAt > 0 && holdStart > now + SKEW_MS));
}
