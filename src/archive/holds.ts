// A payload under a hold is owed beyond its expiry. That is known only once all policies are read.
import { KIND } from '../protocol/entry-kinds.ts';
import { type Header } from '../protocol/header.ts';
import { type LogView } from '../protocol/system-events/index.ts';
import {
  effectivePolicy,
  heldSince,
  outlivesExpiry,
  retentionEvent,
} from '../protocol/system-events/retention.ts';
import { type ReplayedEvent } from '../replay/events.ts';
import { emptyCounts, raiseWithheld, type PayloadCounts } from '../replay/payload-rules.ts';
import { bundlesIn, createAccounting, type PrivateSource } from './private-source.ts';

/** Applies a retention policy, and ignores other events. */
export function withPolicy(view: LogView, { version, time, kind, header, payload }: ReplayedEvent): LogView {
  const policy = kind === KIND.retention && payload && retentionEvent.decode(payload);
  if (!policy) return view;
  const after = retentionEvent.apply!(policy, { version, time, tenantId: header.tenantId }, view);
  return typeof after === 'string' ? view : after;
}

/** True if a hold in `view` began before the payload's expiry. */
export function isHeldIn(
  view: LogView,
  { expiresAt, tenantId }: Pick<Header, 'expiresAt' | 'tenantId'>,
  now: number,
): boolean {
  return outlivesExpiry(expiresAt, heldSince(effectivePolicy(view, tenantId)), now);
}

interface HeldOptions {
  /** The latest policies, and the tenant secret. */
  readonly view: LogView;
  /** Covers the versions from `from`. */
  readonly counts: PayloadCounts;
  readonly from: number;
  readonly time: number;
}

/** Counts missing payloads as withheld, not expired, if a hold covers them. */
export async function recountHeld(
  source: PrivateSource,
  { view, counts, from, time }: HeldOptions,
): Promise<void> {
  if (counts.expired === 0 || !view.policies.values().some(({ hold }) => hold)) return;
  const again = emptyCounts();
  const account = createAccounting(source, { counts: again, now: () => time });
  const isHeld = ({ header }: ReplayedEvent): boolean =>
    header.expiresAt <= time && isHeldIn(view, header, time);
  let held = 0;
  for await (const bundle of bundlesIn(source, from))
    await account(bundle, view.tenantSecret, (events, items) => {
      held += events.filter((event, i) => !items[i] && isHeld(event)).length;
      return Promise.resolve();
    });
  raiseWithheld(counts, again.withheld + held);
}
