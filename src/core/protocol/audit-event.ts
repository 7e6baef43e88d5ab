// The rules of the standard audit event, which `record` and POST /audit-events share.
import { QedError } from '../base/errors.ts';
import { isObject, itemsOf, type Fields } from '../base/json.ts';
import { toJsonValue } from './json-value.ts';
import { parseTimestamp } from './label-rules/derive.ts';
import { EVENT_BYTES_MAX, SKEW_MS } from './limits.ts';
import { maskSecrets } from './mask-secrets.ts';

/**
 * The size of a payload's random `salt`, which keeps the payload from being guessed from its digest
 * after erasure.
 */
export const PAYLOAD_SALT_BYTES = 16;
/** The maximum size of a payload before its `salt` is added. */
const UNSALTED_BYTES_MAX = EVENT_BYTES_MAX - ',"salt":""'.length - 2 * PAYLOAD_SALT_BYTES;
const EVENT_FIELDS = [
  'tenant',
  'action',
  'actor',
  'onBehalfOf',
  'targets',
  'occurredAt',
  'outcome',
  'context',
  'metadata',
];
const ENTITY_FIELDS = ['id', 'type', 'name', 'email', 'metadata'];

/** The actor of an event, the person whom the actor represented, or a target. */
export interface Entity {
  /** Identifies the entity. Use an opaque value: indexed values remain searchable after erasure. */
  readonly id: string;
  readonly type?: string | null | undefined;
  readonly name?: string | null | undefined;
  readonly email?: string | null | undefined;
  /** Other attributes, such as `{ role: 'admin' }`. */
  readonly metadata?: object | null | undefined;
}

/** Validates an event. Returns its payload without secrets or salt; `now` is the default time. */
export function auditFields(event: unknown, now: number): Fields & { readonly occurredAt: string } {
  const {
    action,
    actor,
    onBehalfOf = null,
    targets,
    occurredAt,
    outcome,
    context,
    metadata,
  } = readFields(event, 'the event', EVENT_FIELDS);
  if (!Array.isArray(targets ?? [])) throw invalid('targets must be a list');
  const entities = itemsOf(targets).map((target, i) => readEntity(target, `targets[${i}]`));
  const fields = {
    action: requiredText(action, 'action'),
    actor: readEntity(actor, 'actor'),
    onBehalfOf: onBehalfOf === null ? undefined : readEntity(onBehalfOf, 'onBehalfOf'),
    targets: entities.length > 0 ? entities : undefined,
    occurredAt: readTime(occurredAt ?? new Date(now)),
    outcome: optionalText(outcome, 'outcome'),
    context: optionalObject(context, 'context'),
    metadata: optionalObject(metadata, 'metadata'),
  };
  return { ...maskSecrets(fields, UNSALTED_BYTES_MAX), occurredAt: fields.occurredAt };
}

/** Rejects unknown fields, so that passing a whole user record cannot log its secrets. */
function readFields(value: unknown, path: string, names: readonly string[]): Fields {
  if (!isObject(value)) throw invalid(`${path} must be an object`);
  const unknown = Object.keys(value).find((name) => !names.includes(name));
  if (unknown === undefined) return value;
  throw invalid(
    `${path} has the unknown field ${JSON.stringify(unknown.slice(0, 40))}; use ${names.join(', ')}, and put other data in metadata`,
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
export function isPlainData(value: unknown): value is Fields {
  return Object.prototype.toString.call(value) === '[object Object]';
}

function invalid(reason: string): QedError {
  return new QedError('bad-request', `cannot record the event: ${reason}`);
}

/** The remedy if an idempotency key was used for other events, at a node or a gateway. */
export const KEY_REUSED_HINT =
  'Use a new idempotency key for each event, and change nothing in a retry. Include the tenant, as in acme/invoice-1002, because all tenants of an API key share its idempotency keys.';

/**
 * Checks a retry that gave no `occurredAt`. Throws unless the first attempt may have used the
 * default too: its `occurredAt` must be close to the `time` at which it was logged.
 */
export function checkDefaultTime(
  occurredAt: string,
  first: { readonly version: number; readonly time: number },
): void {
  if (Math.abs(Date.parse(occurredAt) - first.time) <= SKEW_MS) return;
  throw new QedError(
    'key-reused',
    `the idempotency key was already used for version ${first.version}, which occurred at ${occurredAt}`,
    { hint: 'If this is a retry, pass that time as occurredAt.' },
  );
}
