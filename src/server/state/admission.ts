// Decides which requests of a well-formed record may be appended.
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { inherited } from '../../core/protocol/system-events/log-view.ts';
import { effectivePolicy } from '../../core/protocol/system-events/retention.ts';
import { tenantIdOf } from '../../core/protocol/tenant.ts';
import { BatchBuilder, type BatchContext } from './batch-builder.ts';
import { namedVersions } from './erasure-scope.ts';
import { type Rejections } from './idempotency.ts';
import { type AppendRequest } from './request.ts';
import { planSystemEvent, type ValidSystemEvent } from './system-rows.ts';
import { type Admission, type Table } from './table.ts';

export interface AdmissionContext extends BatchContext {
  readonly tables: readonly Table[];
}

export interface Admitted {
  readonly rejections: Rejections;
  readonly builder: BatchBuilder;
  /** Set if the record is a system event that may be appended. */
  readonly systemEvent: ValidSystemEvent | undefined;
}

/** Has no side effects. Replay applies the same rules to system events. */
export function admit(context: AdmissionContext, requests: readonly AppendRequest[]): Admitted {
  const builder = new BatchBuilder(context);
  const reasons = requests.map((request) => builder.violation(request));
  const judged = reasons[0] ?? systemEventIn(context, requests[0]!);
  if (typeof judged === 'string') reasons[0] = judged;
  let allowed: Admission = reasons.some(Boolean) ? reasons.map((reason) => !reason) : undefined;
  for (const table of context.tables) allowed = table.admit?.(requests, allowed) ?? allowed;
  const rejections: Rejections = reasons.map((reason, i) => {
    if (reason) return { kind: 'rejected', reason };
    return allowed?.[i] === false ? { kind: 'conflict' } : undefined;
  });
  return {
    rejections,
    builder,
    systemEvent: rejections[0] || typeof judged === 'string' ? undefined : judged,
  };
}

function systemEventIn(
  { hash, view, versionFirst: version, time, tenantOf }: AdmissionContext,
  { kind, events, tenants, readAtSize = Infinity, scope }: AppendRequest,
): ValidSystemEvent | string | undefined {
  const payload = events?.[0];
  if (!kind || !payload) return undefined;
  const tenantId = tenantIdOf(tenantOf(tenants?.[0]));
  if (kind === KIND.credential && view.adminRevokedAt >= readAtSize)
    return 'another admin key was revoked concurrently';
  if (kind === KIND.retention && (effectivePolicy(view, tenantId)?.version ?? -1) >= readAtSize)
    return 'the retention policy was changed concurrently';
  if (kind === KIND.rules && (inherited(view.rules, tenantId)?.version ?? -1) >= readAtSize)
    return 'the label rules were changed concurrently';
  const event = { kind, version, time, tenantId, payload };
  const planned = planSystemEvent(hash, event, view, () => scope?.referencedTime ?? 0);
  if (typeof planned === 'string' || kind !== KIND.erasure) return planned;
  if (!scope) return 'the erasure names a version that was appended after it was requested';
  const named = new Set(namedVersions(kind, payload));
  return scope.covered.every((one) => named.has(one))
    ? planned
    : 'the erasure covers a version that it does not name';
}
