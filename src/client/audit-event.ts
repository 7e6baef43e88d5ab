// The standard audit event, and the salt that keeps an erased payload from being guessed.
import { QedError } from '../base/errors.ts';
import { isObject, itemsOf, type Fields } from '../base/json.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { parseTimestamp } from '../protocol/label-rules/derive.ts';
import { toJsonValue } from './json-value.ts';
import { type TenantOption } from './session.ts';

const SALT_BYTES = 16;
const EVENT_FIELDS = ['tenant', 'action', 'actor', 'targets', 'occurredAt', 'outcome', 'context', 'metadata'];
const ENTITY_FIELDS = ['id', 'type', 'name', 'email', 'metadata'];

interface Entity {
  /** Use an opaque identifier: indexed values remain searchable after erasure. */
  readonly id: string;
  readonly type?: string | null | undefined;
  readonly name?: string | null | undefined;
  readonly email?: string | null | undefined;
  /** Other attributes, such as `{ role: 'admin' }`. */
  readonly metadata?: object | null | undefined;
}

/** Optional fields that are null or empty are omitted from the payload. */
export interface AuditEvent {
  /** Not part of the payload. Default: the tenant of the client. */
  readonly tenant?: TenantOption;
  /** Such as `document.deleted`. */
  readonly action: string;
  readonly actor: Entity;
  readonly targets?: readonly Entity[] | undefined;
  /** A date or an RFC 3339 timestamp. Default: now. */
  readonly occurredAt?: Date | string | undefined;
  /** Such as `success` or `denied`. */
  readonly outcome?: string | undefined;
  /** The origin of the request, such as `{ ip }`. */
  readonly context?: object | undefined;
  readonly metadata?: object | undefined;
}

/** Validates the event, and adds its time and a salt. */
export function auditPayload(event: AuditEvent, now: number): object {
  const { action, actor, targets, occurredAt, outcome, context, metadata } = readFields(
    event,
    'the event',
    EVENT_FIELDS,
  );
  if (!Array.isArray(targets ?? [])) throw invalid('targets must be a list');
  const entities = itemsOf(targets).map((target, i) => readEntity(target, `targets[${i}]`));
  return salted({
    action: requiredText(action, 'action'),
    actor: readEntity(actor, 'actor'),
    targets: entities.length > 0 ? entities : undefined,
    occurredAt: readTime(occurredAt ?? new Date(now)),
    outcome: optionalText(outcome, 'outcome'),
    context: optionalObject(context, 'context'),
    metadata: optionalObject(metadata, 'metadata'),
  });
}

/** Rejects unknown fields, so that passing a whole user record cannot log its secrets. */
function readFields(value: unknown, path: string, names: readonly string[]): Fields {
  if (!isObject(value)) throw invalid(`${path} must be an object`);
  const unknown = Object.keys(value).find((name) => !names.includes(name));
  if (unknown === undefined) return value;
  throw invalid(
    `${path} has the unknown field ${JSON.stringify(unknown)}; use ${names.join(', ')}, and put other data in metadata`,
  );
}

function readEntity(value: unknown, path: string): Entity {
  const { id, type, name, email, metadata } = readFields(value, path, ENTITY_FIELDS);
  return {
    id: requiredText(id, `${path}.id`),
    type: optionalText(type, `${path}.type`),
    name: optionalText(name, `${path}.name`),
    email: optionalText(email, `${path}.email`),
    metadata: optionalObject(metadata, `${path}.metadata`),
  };
}

/** True for exactly the form that payloads have. */
export function isTimestamp(text: string): boolean {
  const time = parseTimestamp(text);
  return time !== undefined && new Date(time).toISOString() === text;
}

function readTime(value: unknown): string {
  const text = toJsonValue(value);
  const time = typeof text === 'string' ? parseTimestamp(text) : undefined;
  if (time !== undefined) return new Date(time).toISOString();
  throw invalid('occurredAt must be a Date or a timestamp such as 2026-03-01T12:00:00Z');
}

function requiredText(value: unknown, path: string): string {
  if (typeof value === 'string' && value !== '') return value;
  throw invalid(`${path} must be a non-empty string`);
}

function optionalText(value: unknown, path: string): string | undefined {
  return (value ?? '') === '' ? undefined : requiredText(value, path);
}

function optionalObject(value: unknown, path: string): Fields | undefined {
  const json = toJsonValue(value ?? {});
  if (!isPlainData(json)) throw invalid(`${path} must be a plain object`);
  return Object.keys(json).length > 0 ? json : undefined;
}

/** False for objects such as a Map, whose content is not in their fields. */
function isPlainData(value: unknown): value is Fields {
  return Object.prototype.toString.call(value) === '[object Object]';
}

function invalid(reason: string): QedError {
  return new QedError('bad-request', `cannot record the event: ${reason}`);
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
  return { ...value, salt: encodeHex(crypto.getRandomValues(new Uint8Array(SALT_BYTES))) };
}
