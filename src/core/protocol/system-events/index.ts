// The list of system event types. Admission, apply and replay all derive their rules from it.
import { type Hash } from '../../crypto/hash.ts';
import { isTenantKind } from '../entry-kinds.ts';
import { accessEvent, membershipEvent } from './activity.ts';
import { credentialEvent } from './credential.ts';
import { erasureEvent } from './erasure.ts';
import { gatewayClaimEvent } from './gateway-claim.ts';
import { recoveryEvent } from './recovery.ts';
import { retentionEvent } from './retention.ts';
import { rulesEvent } from './label-rules.ts';
import { type LoggedSystemEvent, type SystemEvent } from './system-event.ts';
import { tenantSecretEvent, tenantViolation } from './tenant-secret.ts';
import { type LogView } from './log-view.ts';

export { type Salted } from './codec.ts';
export type { EventContext, LoggedSystemEvent, SystemEvent } from './system-event.ts';
export { EMPTY_VIEW, type LogView } from './log-view.ts';

export const SYSTEM_EVENTS: readonly SystemEvent[] = [
  erasureEvent,
  recoveryEvent,
  retentionEvent,
  rulesEvent,
  tenantSecretEvent,
  credentialEvent,
  gatewayClaimEvent,
  membershipEvent,
  accessEvent,
];

/** The type of system event with this kind. Undefined for client events and unknown kinds. */
export function systemEventOf(kind: number): SystemEvent | undefined {
  return SYSTEM_EVENTS.find((type) => type.kind === kind);
}

/**
 * The version whose time `applySystemEvent` needs as `referencedTime`. An invalid event can name a
 * version that does not precede it; no time is needed then.
 */
export function referencedVersion(type: SystemEvent, payload: Uint8Array): number | undefined {
  const value = type.references ? type.decode(payload) : undefined;
  return value === undefined ? undefined : type.references?.(value);
}

/** Returns the view after the event, or the rule that it violates. */
export function applySystemEvent(hash: Hash, event: LoggedSystemEvent, before: LogView): LogView | string {
  const { type, version, tenantId, payload } = event;
  const subject = `the ${type.name} event at version ${version}`;
  const value = type.decode(payload);
  if (value === undefined) return `${subject} is malformed`;
  const tenant = isTenantKind(type.kind) ? type.tenantOf?.(value) : null;
  const violation = tenantViolation(hash, before, tenantId, tenant) ?? type.validate?.(value, event, before);
  return violation === undefined ? (type.apply?.(value, event, before) ?? before) : `${subject} ${violation}`;
}
