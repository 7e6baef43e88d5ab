// Changes a retention policy by appending a system event.
import { nativeHash } from '../../crypto/hash-node.ts';
import { type Node } from '../../node/node.ts';
import { effectivePolicy, retentionEvent } from '../../protocol/system-events/retention.ts';
import { DEFAULT_TENANT_ID, tenantFromSecret } from '../../protocol/tenant.ts';
import { randomSeed } from '../../state/request.ts';
import { hasCode } from '../../base/errors.ts';

const LINEARIZE_MS = 10_000;
const ATTEMPTS_MAX = 16;

/** Omitted settings keep the values of the tenant's effective policy. */
export interface RetentionChange {
  readonly lifetimeMs?: number | undefined;
  readonly minimumAgeMs?: number | undefined;
  readonly hold?: boolean | undefined;
  readonly tenant?: string | undefined;
  readonly salt?: Uint8Array;
}

/** Retries if another policy is logged first, so that concurrent changes are merged. */
export async function setRetention(node: Node, change: RetentionChange, credential?: string) {
  await node.reader.linearize(AbortSignal.timeout(LINEARIZE_MS));
  for (let attempt = 1; ; attempt++) {
    const { policies } = node.reader.view;
    try {
      return await compareAndSet(node, change, credential);
    } catch (error) {
      const isConflict = hasCode(error, 'system-event-rejected') && node.reader.view.policies !== policies;
      if (!isConflict || attempt === ATTEMPTS_MAX) throw error;
    }
  }
}

async function compareAndSet({ reader, writer }: Node, change: RetentionChange, credential?: string) {
  const { tenant, salt = randomSeed() } = change;
  const { tenantSecret } = reader.view;
  const tenantId =
    tenantSecret && tenant !== undefined
      ? tenantFromSecret(nativeHash, tenantSecret, tenant).id
      : DEFAULT_TENANT_ID;
  const current = effectivePolicy(reader.view, tenantId);
  const policy = {
    lifetimeMs: change.lifetimeMs ?? current?.lifetimeMs ?? 0,
    minimumAgeMs: change.minimumAgeMs ?? current?.minimumAgeMs ?? 0,
    // A copy of the log-wide hold would remain after that is lifted.
    hold: change.hold ?? (current?.tenant === (tenant ?? null) && current.hold),
  };
  const added = await writer.addSystemEvent(
    retentionEvent,
    { ...policy, tenant: tenant ?? null, salt },
    credential,
    tenant,
    (current?.version ?? -1) + 1,
  );
  const unaffectedTenants =
    tenant === undefined ? reader.view.policies.values().flatMap((own) => own.tenant ?? []) : [];
  return { version: added.versionFirst, policy, unaffectedTenants };
}
