// Decides how long a change of the lifetime keeps earlier events: the extension, which a policy
// logs as `keepUntil`. See "Retention and erasure" in docs/reference/spec.md.
import { QedError } from '../../../core/base/errors.ts';
import { SKEW_MS } from '../../../core/protocol/limits.ts';
import { type LoggedPolicy } from '../../../core/protocol/system-events/log-view.ts';
import { formatKeepUntil, KEEP_FOREVER } from '../../../core/protocol/system-events/retention.ts';

/** The versions, both inclusive, at which one policy was in effect. */
interface Period {
  readonly from: number;
  readonly to: number;
  /** The time at which every event of the period has reached the wanted age. */
  readonly keepUntil: number;
}

/** The periods whose events expire before `ageMs`, and may still be younger. Newest first. */
export function* shorterPeriods(
  current: LoggedPolicy | undefined,
  ageMs: number,
  now: number,
): Generator<Period> {
  let end = { version: Infinity, time: now };
  for (let policy = current; policy && end.time + ageMs > now; policy = policy.superseded) {
    const keepUntil = Math.min(end.time + ageMs, KEEP_FOREVER);
    if (policy.lifetimeMs > 0 && Math.max(policy.lifetimeMs, policy.minimumAgeMs) < ageMs)
      yield { from: policy.version + 1, to: end.version - 1, keepUntil };
    end = policy;
  }
}

/** Lifetimes are infinite for "forever". Times are 0 for "no extension". */
interface LifetimeChange {
  readonly fromMs: number;
  readonly toMs: number;
  /** Whether the requester has confirmed a shorter extension, has not, or may never cause one. */
  readonly shortening: 'confirmed' | 'unconfirmed' | 'forbidden';
  /** The end of the extension that is running. */
  readonly keptUntil: number;
  /** The time at which all earlier events have reached the new lifetime. */
  readonly lifetimeReached: number;
  /** The time at which all earlier events have reached the minimum age in force. */
  readonly minimumAgeReached: number;
}

/** The end of the extension after a change, or 0. Throws if the change lacks its confirmation. */
export function extensionAfter(change: LifetimeChange): number {
  const { fromMs, toMs, shortening, keptUntil, lifetimeReached, minimumAgeReached } = change;
  // A minimum age limits how far an extension shrinks, but never begins or prolongs one.
  const needed = Math.max(lifetimeReached, Math.min(keptUntil, minimumAgeReached));
  // A retry counts from the commit of the first attempt, but must log the same policy. Nodes
  // delete only SKEW_MS after `keepUntil`, so the difference costs no event any time.
  if (toMs === fromMs && Math.abs(needed - keptUntil) <= SKEW_MS) return keptUntil;
  if (needed >= keptUntil) return needed;
  if (toMs > fromMs || shortening === 'forbidden') return keptUntil;
  if (shortening === 'confirmed') return needed;
  if (toMs === fromMs) return keptUntil;
  throw new QedError(
    'confirmation-required',
    `cannot lower the lifetime: earlier events are kept ${formatKeepUntil(keptUntil)}, and a shorter lifetime can delete them at once`,
    { hint: 'If that is intended, repeat the request with confirmDeletion: true.' },
  );
}
