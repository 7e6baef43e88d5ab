// A header shows when a payload expires, but only the retention policies show whether a legal hold
// or a longer lifetime has kept it beyond that.
import { encodeHex } from '../../crypto/encoding.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { headerOf } from '../../protocol/proofs/listed-entry.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { outlivesExpiry, retentionEvent } from '../../protocol/system-events/retention.ts';
import { tenantIdOf } from '../../protocol/tenant.ts';
import { type Suspensions, type Query, type QueryContext } from './query.ts';

const tenantOf = (event: VerifiedEvent): string => encodeHex(headerOf(event).tenantId);

/** Changes the status of an expired payload to `withheld` if a later policy requires it. */
export function* applyHolds(
  events: readonly VerifiedEvent[],
  { clock, owner, record }: QueryContext,
): Query<readonly VerifiedEvent[]> {
  // Only client events expire, so reading the policies never leads back here.
  const isExpired = ({ kind, status }: VerifiedEvent) => kind === KIND.client && status === 'expired';
  const tenantIds = [...new Set(events.filter(isExpired).map(tenantOf))].filter(
    (id) => !owner || id === encodeHex(tenantIdOf(owner.tenant)),
  );
  if (tenantIds.length === 0) return events;
  const suspensions = (yield { holds: tenantIds.map((id) => ({ id, tenant: owner?.tenant })) }) as
    | Suspensions
    | undefined;
  if (!suspensions) return events;
  record.checkHolds();
  const { now } = clock();
  const isHeld = (event: VerifiedEvent) =>
    outlivesExpiry(headerOf(event).expiresAt, suspensions.get(tenantOf(event)) ?? null, now);
  return events.map((event) =>
    isExpired(event) && isHeld(event) ? { ...event, status: 'withheld' } : event,
  );
}

/** Like `applyHolds`, for events that were read by version. Their policies must be in the index. */
export function* applyHoldsToRange(
  events: readonly VerifiedEvent[],
  context: QueryContext,
): Query<readonly VerifiedEvent[]> {
  const isUsed = (name: string) => !context.owner || name === context.owner.tenant?.name;
  const policies = events
    .filter((event) => event.kind === KIND.retention && event.decodedHeader && mayApply(event, isUsed))
    // Copy the payload, so that it does not retain the page.
    .map(({ version, payload }) => ({ version, payload: payload?.slice() }));
  if (policies.length > 0) yield { policies };
  return yield* applyHolds(events, context);
}

/** False if the payload of a policy names a tenant whose events the reader does not use. */
export function mayApply({ payload }: VerifiedEvent, isUsed: (tenant: string) => boolean): boolean {
  const name = payload && retentionEvent.decode(payload)?.tenant;
  return typeof name !== 'string' || isUsed(name);
}
