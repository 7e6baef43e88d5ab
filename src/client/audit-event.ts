// The standard audit event, and the salt that keeps an erased payload from being guessed.
import { QedError } from '../core/base/errors.ts';
import { encodeHex } from '../core/crypto/encoding.ts';
import { parseTimestamp } from '../core/protocol/label-rules/derive.ts';
import { auditFields, isPlainData, PAYLOAD_SALT_BYTES, type Entity } from '../core/protocol/audit-event.ts';
import { type TenantOption } from '../core/verify/live/session.ts';

/**
 * Optional fields that are null or empty are omitted from the payload. Values under names such as
 * `password` and `apiKey` are replaced with `[redacted]`.
 */
export interface AuditEvent {
  /** The event's tenant, which is not part of the payload. Default: the tenant of the client. */
  readonly tenant?: TenantOption;
  /** What was done, such as `document.deleted`. */
  readonly action: string;
  /** Whoever really acted, even if they were signed in as someone else. */
  readonly actor: Entity;
  /** The user whom the actor impersonated, or for whom an AI agent worked. Needs an `id`. */
  readonly onBehalfOf?: Entity | null | undefined;
  readonly targets?: readonly Entity[] | undefined;
  /** When the action happened: a date or an RFC 3339 timestamp. Default: now. */
  readonly occurredAt?: Date | string | undefined;
  /** The result, such as `success` or `denied`. */
  readonly outcome?: string | undefined;
  /** The origin of the request, such as `{ ip }`. */
  readonly context?: object | undefined;
  readonly metadata?: object | undefined;
}

/** Validates the event, masks its secrets, and adds its time and a salt. */
export function auditPayload(event: AuditEvent, now: number): object {
  return salted(auditFields(event, now));
}

/** True if the text is a timestamp in exactly the form that payloads use. */
export function isTimestamp(text: string): boolean {
  const time = parseTimestamp(text);
  return time !== undefined && new Date(time).toISOString() === text;
}

/**
 * Returns a copy of the object with a random `salt` field, which is erased with the payload. Use
 * the same copy for retries and membership proofs.
 */
export function salted<Value extends object>(value: Value): Value & { readonly salt: string } {
  // JavaScript callers are not type-checked, and a copy of any other value would lose content.
  if (!isPlainData(value) || 'toJSON' in value || 'salt' in value)
    throw new QedError(
      'bad-request',
      'cannot salt the value: expected a plain object without a "salt" field',
      {
        hint: 'Wrap it: salted({ value }).',
      },
    );
  return { ...value, salt: encodeHex(crypto.getRandomValues(new Uint8Array(PAYLOAD_SALT_BYTES))) };
}
