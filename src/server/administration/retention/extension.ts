// Decides which earlier events a change of the lifetime keeps, and for how long: the extensions of
// the next policy. See "Retention and erasure" in docs/reference/spec.md.
//
// The next policy has no version yet, so a `before` of infinity stands for that version here.
import { QedError } from '../../../core/base/errors.ts';
import { SKEW_MS } from '../../../core/protocol/limits.ts';
import { EXTENSIONS_MAX, keepsAll } from '../../../core/protocol/system-events/extensions.ts';
import {
  type Extension,
  type LoggedPolicy,
  type RetentionPolicy,
} from '../../../core/protocol/system-events/log-view.ts';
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

/** Lifetimes are infinite for "forever". */
interface LifetimeChange {
  readonly fromMs: number;
  readonly toMs: number;
  /** Whether the requester has confirmed a shorter extension, has not, or may never cause one. */
  readonly shortening: 'confirmed' | 'unconfirmed' | 'forbidden';
  /** The extensions that are running. */
  readonly running: readonly Extension[];
  /** What lets all earlier events reach the new lifetime. */
  readonly forLifetime: readonly Extension[];
  /** What lets all earlier events reach the minimum age in force. */
  readonly forMinimumAge: readonly Extension[];
}

/** The extensions after a change. Throws if the change lacks its confirmation. */
export function extensionsAfter(change: LifetimeChange): readonly Extension[] {
  const { fromMs, toMs, shortening, running, forLifetime, forMinimumAge } = change;
  if (toMs > fromMs) return longestOf([...running, ...forLifetime]);
  // The raise has extended all that this lifetime needs, unless it missed a concurrent append. But
  // the raise counted from just before its commit. Nodes delete only SKEW_MS after an extension
  // ends, so the difference costs no event any time.
  const kept = keepsAll(running, forLifetime, SKEW_MS) ? running : longestOf([...running, ...forLifetime]);
  if (shortening === 'forbidden') return kept;
  // A minimum age limits how far an extension shrinks, but never begins or prolongs one.
  const needed = sharedBy(kept, [...forLifetime, ...forMinimumAge]);
  // A retry must log the same policy as the first attempt.
  if (keepsAll(needed, kept, toMs === fromMs ? SKEW_MS : 0)) return kept;
  if (shortening === 'confirmed') return needed;
  if (toMs === fromMs) return kept;
  throw new QedError(
    'confirmation-required',
    `cannot lower the lifetime: earlier events are kept ${formatKeepUntil(kept[0]!.until)}, and a shorter lifetime can delete them at once`,
    { hint: 'If that is intended, repeat the request with confirmDeletion: true.' },
  );
}

/** Keeps each event as long as the longest extension that covers it. The result is in order. */
function longestOf(extensions: readonly Extension[]): Extension[] {
  const sorted = extensions.toSorted((a, b) => b.until - a.until || (a.before > b.before ? -1 : 1));
  const result: Extension[] = [];
  for (const one of sorted) {
    if (one.before <= (result.at(-1)?.before ?? 0)) continue;
    // A full list errs towards keeping: its last extension takes in the later events.
    const { until } = result.length === EXTENSIONS_MAX ? result.pop()! : one;
    result.push({ before: one.before, until });
  }
  return result;
}

/** Keeps each event only as long as both lists do. */
function sharedBy(a: readonly Extension[], b: readonly Extension[]): Extension[] {
  return longestOf(
    a.flatMap((one) =>
      b.map(({ before, until }) => ({
        before: Math.min(one.before, before),
        until: Math.min(one.until, until),
      })),
    ),
  );
}

/** The members of the next policy that state these extensions. */
export function extensionMembers(
  extensions: readonly Extension[],
): Pick<RetentionPolicy, 'keepUntil' | 'extensions'> {
  const [longest] = extensions;
  if (!longest) return {};
  return {
    keepUntil: longest.until,
    extensions: extensions.map((one) => (one.before === Infinity ? { until: one.until } : one)),
  };
}
