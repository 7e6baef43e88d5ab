// Says what a retention policy means for the events before it, in commands, pages and reports.
import { extensionsOf, type ExtendingPolicy } from '../../core/protocol/system-events/extensions.ts';
import { formatKeepUntil } from '../../core/protocol/system-events/retention.ts';
import { type PolicyHistory } from './retention-policies.ts';
import { type RetentionResponse } from './setting-changes.ts';

/** Says which events a policy still extends after `now`. Undefined if it extends none. */
function describeKept(policy: ExtendingPolicy, now = 0): string | undefined {
  const running = extensionsOf(policy).filter(({ until }) => until > now);
  const last = running.at(-1);
  if (!last) return undefined;
  const sentences = running.map(({ before, until }) => {
    const subject = before < policy.version ? `Events before version ${before}` : 'Earlier events';
    return `${subject} that have not expired are kept ${formatKeepUntil(until)}.`;
  });
  if (last.before < policy.version)
    sentences.push('Later events keep the expiry that they were logged with.');
  if (last.before === Infinity) sentences.push('That includes new events, until the lifetime is set again.');
  return sentences.join(' ');
}

/** The effect of a change that has just been logged. */
export function describeEffect({
  version,
  policy,
  previousKeepUntil,
}: Pick<RetentionResponse, 'version' | 'policy' | 'previousKeepUntil'>): string {
  const kept = describeKept({ ...policy, version });
  if (previousKeepUntil === undefined) return kept ?? 'Earlier events keep their expiry.';
  if (kept !== undefined) return `The extension of earlier events has been shortened. ${kept}`;
  return `Earlier events are no longer kept ${formatKeepUntil(previousKeepUntil)}. Those past their original expiry are deleted now, unless a hold covers them.`;
}

/** The effect of the latest policy. Undefined if it extends nothing. */
export function describeEarlierEvents(history: PolicyHistory, now: number): string | undefined {
  const latest = history.at(-1);
  return latest && describeKept(latest, now);
}

const IDS_SHOWN = 5;

/** Names the tenants that a change of the default policy has missed. The text is not escaped. */
export function describeUnaffected(tenantIds: readonly string[]): string {
  const more = tenantIds.length > IDS_SHOWN ? ` and ${tenantIds.length - IDS_SHOWN} more` : '';
  const shown = tenantIds.slice(0, IDS_SHOWN).join(', ');
  return `The node reports that the tenants with these IDs keep their own lifetime and minimum age: ${shown}${more}`;
}
