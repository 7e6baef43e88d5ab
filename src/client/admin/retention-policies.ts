// Derives a tenant's retention policy from the proven chains of that tenant and the default tenant.
import { type LabelReader } from '../find.ts';
import { tenantName, type TenantOption } from '../../core/verify/live/session.ts';
import { minimumAgeAt, retentionEvent } from '../../core/protocol/system-events/retention.ts';
import { type LoggedPolicy } from '../../core/protocol/system-events/log-view.ts';
import { readSettingHistory } from './setting-history.ts';

/** Like `readSettingHistory`. Each policy's `tenant` is that of the chain in which it was found. */
export async function readPolicyHistory(client: LabelReader, tenant: TenantOption | undefined) {
  const found = await readSettingHistory(client, retentionEvent, tenant);
  const nameOf = (one: TenantOption | undefined) => tenantName(one ?? client.tenant) ?? null;
  const defaults = found.defaults.map((one) => ({ ...one, tenant: nameOf(undefined) }));
  const inherited = new Map(defaults.map((one) => [one.version, one]));
  const history = found.history.map(
    (one) => inherited.get(one.version) ?? { ...one, tenant: nameOf(tenant) },
  );
  return { history, defaults, verdict: found.verdict };
}

/**
 * Reads a tenant's retention policies. `client` must have no tenant of its own. `history` lists
 * every policy ever in effect.
 */
export async function readPolicies(client: LabelReader, tenant: TenantOption | undefined, now: number) {
  const { history, defaults, verdict } = await readPolicyHistory(client, tenant);
  const effective = latestOf(history);
  return {
    policy: history.at(-1) ?? null,
    /** The version of a policy whose hold applies. */
    heldBy: [defaults.at(-1), effective].find((policy) => policy?.hold)?.version ?? null,
    minimumAgeInForceMs: minimumAgeAt(effective, now),
    history,
    /** Log-wide holds that were placed or lifted after the tenant got its own policy. */
    logWideHolds: defaults.filter(
      (one, i) => !history.includes(one) && one.hold !== (defaults[i - 1]?.hold ?? false),
    ),
    verdict,
  };
}

/** The policies that were in effect for a tenant, oldest first. */
export type PolicyHistory = readonly Omit<LoggedPolicy, 'superseded'>[];

function latestOf(history: PolicyHistory): LoggedPolicy | undefined {
  return history.reduce<LoggedPolicy | undefined>(
    (superseded, policy) => ({ ...policy, superseded }),
    undefined,
  );
}
