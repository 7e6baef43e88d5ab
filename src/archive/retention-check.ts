// Checks that events follow the logged retention policies, for copies that do not replay the log.
import { QedError } from '../base/errors.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { SKEW_MS } from '../protocol/limits.ts';
import { erasureEvent } from '../protocol/system-events/erasure.ts';
import { type LogView } from '../protocol/system-events/index.ts';
import { type ReplayedEvent } from '../replay/events.ts';
import { expiryViolation } from '../replay/header-rules.ts';
import { eventsIn, type PrivateSource } from './private-source.ts';

/** `view` has the policies before the event. */
export function checkExpiry(event: ReplayedEvent, view: LogView): void {
  const invalid = event.kind === KIND.client ? expiryViolation(event, view) : undefined;
  if (invalid) throw invalid.error;
}

/** Throws if the erasure violates a hold or a minimum age of `view`, the policies before it. */
export async function checkErasure(
  source: PrivateSource,
  { version, time, header: { tenantId }, payload }: ReplayedEvent,
  view: LogView,
  now: number,
): Promise<void> {
  const erasure = payload && erasureEvent.decode(payload);
  if (!erasure || view.policies.size === 0) return;
  const highest = Math.min(erasureEvent.references!(erasure), version);
  const referencedTime = (await eventsIn(source, highest, highest + 1))[0]!.time;
  const problemAt = (at: number) =>
    erasureEvent.validate!(erasure, { version, time: at, tenantId, referencedTime }, view);
  const problem = problemAt(time);
  if (problem !== undefined)
    throw new QedError('log-invalid', `the erasure event at version ${version} ${problem}`, {
      hint: 'Keep every copy that still has the payloads, and run qed audit.',
    });
  // A future date would let an erasure pass the minimum age.
  if (time > now + SKEW_MS && problemAt(now + SKEW_MS) !== undefined)
    throw new QedError('erasure-time', `the erasure at version ${version} is dated in the future`);
}
