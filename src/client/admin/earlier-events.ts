// Says what a retention policy means for the events before it, in commands, pages and reports.
import { formatKeepUntil } from '../../core/protocol/system-events/retention.ts';
import { type PolicyHistory } from './retention-policies.ts';
import { type RetentionResponse } from './setting-changes.ts';

const describeKept = (keepUntil: number): string =>
  `Earlier events that have not expired are kept ${formatKeepUntil(keepUntil)}.`;

/** The effect of a change that has just been logged. */
export function describeEffect({
  policy: { keepUntil },
  previousKeepUntil,
}: Pick<RetentionResponse, 'policy' | 'previousKeepUntil'>): string {
  if (previousKeepUntil === undefined)
    return keepUntil === undefined ? 'Earlier events keep their expiry.' : describeKept(keepUntil);
  const ended = `Earlier events are no longer kept ${formatKeepUntil(previousKeepUntil)}`;
  return keepUntil === undefined
    ? `${ended}. Those past their original expiry are deleted now, unless a hold covers them.`
    : `${ended}, but ${formatKeepUntil(keepUntil)}.`;
}

/** The effect of the latest policy. Undefined if it extends nothing. */
export function describeEarlierEvents(history: PolicyHistory, now: number): string | undefined {
  const keepUntil = history.at(-1)?.keepUntil ?? 0;
  return keepUntil > now ? describeKept(keepUntil) : undefined;
}

const IDS_SHOWN = 5;

/** Names the tenants that a change of the default policy has missed. The text is not escaped. */
export function describeUnaffected(tenantIds: readonly string[]): string {
  const more = tenantIds.length > IDS_SHOWN ? ` and ${tenantIds.length - IDS_SHOWN} more` : '';
  const shown = tenantIds.slice(0, IDS_SHOWN).join(', ');
  return `The node reports that the tenants with these IDs keep their own lifetime and minimum age: ${shown}${more}`;
}
