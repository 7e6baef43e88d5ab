// Parses request bodies into events and digests. Validation precedes queueing, so a request is
// either accepted in full or rejected with the location of its first error.
//
// JSON and NDJSON must be UTF-8 with bounded nesting. Strings must be valid Unicode: an invalid
// byte or surrogate would be silently replaced, and a different event logged.
import { isUtf8 } from 'node:buffer';
import { checkGivenLabels } from '../../../core/protocol/labels.ts';
import { markChecked, type Events } from '../../state/request.ts';
import { CANONICAL_DEPTH_MAX, canonicalJson } from '../../../core/crypto/canonical.ts';
import { isUnicode } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES, digestEach } from '../../../core/crypto/hash.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { badRequest, QedError } from '../../../core/base/errors.ts';
import { validate } from '../../http-toolkit/validation.ts';
import { EVENT_BYTES_MAX, BATCH_EVENTS_MAX, REQUEST_LABELS_MAX } from '../../../core/protocol/limits.ts';
import { eventBody } from '../../http-toolkit/schemas.ts';
import { parseJson, type JsonLimits } from '../../http-toolkit/request-body.ts';
import { checkTenantName } from '../../../core/protocol/tenant.ts';
import { isObject } from '../../../core/base/json.ts';
import { RequestBudget } from '../request-budget.ts';

/** An event can be a JSON value itself. */
export const EVENT_LIMITS: JsonLimits = { depthMax: CANONICAL_DEPTH_MAX + 2, valuesMax: 20_000 };
/** For a list of 10,000 events, each of them an object with labels or a small JSON value. */
export const BULK_LIMITS: JsonLimits = {
  ...EVENT_LIMITS,
  valuesMax: 5 * BATCH_EVENTS_MAX + REQUEST_LABELS_MAX,
};

export { type Events };

/** An event as received: a string (logged as UTF-8), bytes, or only a digest. */
export interface ReadEvent {
  readonly event: string | Uint8Array | { readonly eventDigest: Uint8Array };
  readonly labels?: readonly string[] | undefined;
  readonly tenant?: string | undefined;
  /** Only a node's routes for single events accept this condition. `readEvent` rejects it. */
  readonly ifAbsent?: true;
}

/** Reads one event from its JSON form. */
export function readEvent(json: unknown): ReadEvent {
  const body = isPlain(json) ? json : validate(eventBody, json);
  const { labels, tenant } = body;
  if ('eventDigest' in body)
    return { event: { eventDigest: Buffer.from(body.eventDigest, 'hex') }, labels, tenant };
  if ('json' in body) return { event: canonicalJson(body.json), labels, tenant };
  const event =
    'event' in body ? checkText(body.event, '"event"') : base64Bytes(body.eventBase64, '"eventBase64"');
  if (event.length === 0 && !('empty' in body)) throw emptyEvent('the event is empty');
  if (event.length > 0 && 'empty' in body) throw badRequest('"empty": the event is not empty');
  return { event, labels, tenant };
}

/** An empty event is usually a mistake, such as an unset variable. */
export function emptyEvent(what: string): QedError {
  return new QedError('bad-request', what, {
    hint: 'To log an empty event on purpose: {"event":"","empty":true}',
  });
}

type Plain = Pick<ReadEvent, 'labels' | 'tenant'> &
  ({ readonly event: string } | { readonly eventBase64: string } | { readonly eventDigest: string });

/** Fast path for common shapes. With the schema, bulk appends lose up to a quarter. */
function isPlain(json: unknown): json is Plain {
  if (!isObject(json)) return false;
  let encodings = 0;
  for (const name in json) {
    const value = json[name];
    if (name === 'labels') {
      if (!Array.isArray(value) || !value.every(isText)) return false;
    } else if (!isText(value)) return false;
    else if (name === 'event' || name === 'eventBase64' || (name === 'eventDigest' && DIGEST.test(value)))
      encodings += 1;
    else if (name !== 'tenant') return false;
  }
  return encodings === 1;
}

const DIGEST = /^[0-9a-f]{64}$/;
const isText = (value: unknown): value is string => typeof value === 'string';

export interface BulkBody {
  readonly bytes: Uint8Array;
  readonly isNdjson: boolean;
}

/**
 * A parsing thread's result. A refusal is a result too: the main thread would otherwise parse an
 * invalid body again, which can take long enough to cause an election.
 */
export type ParsedBulk =
  | { readonly encoded: Uint8Array }
  | { readonly refusal: Pick<QedError, 'code' | 'message' | 'hint'> };

export function readBulkBody(body: BulkBody): Events {
  return body.isNdjson ? readLines(body.bytes) : readBulk(parseJson(body.bytes, BULK_LIMITS));
}

/** Parses {"events":[…]}. Each item is a string, or an object as for POST /events. */
export function readBulk(json: unknown): Events {
  const items = bulkItems(json);
  const read = (at: number): ReadEvent => {
    const item = items[at];
    return readEvent(isText(item) ? { event: item } : item);
  };
  return readAll(items.length, read, (at) => `"events.${at}"`);
}

function bulkItems(json: unknown): readonly unknown[] {
  const isValid = isObject(json) && 'events' in json && Object.keys(json).length === 1;
  if (!isValid || !Array.isArray(json['events']))
    throw badRequest('the body must be {"events":[…]} with no other fields');
  return json['events'];
}

/** Reads one event from each line, in the same form as for POST /events. */
function readLines(bytes: Uint8Array): Events {
  if (!isUtf8(bytes)) throw badRequest('the body is not UTF-8');
  const body = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const lines: Uint8Array[] = [];
  for (let start = 0; start < body.length && lines.length <= BATCH_EVENTS_MAX;) {
    const newline = body.indexOf(0x0a, start);
    const end = newline < 0 ? body.length : newline;
    lines.push(body.subarray(start, end));
    start = end + 1;
  }
  const budget = new RequestBudget();
  const limits: JsonLimits = {
    ...EVENT_LIMITS,
    onValues(count) {
      budget.spend('values', count);
      budget.check('values');
    },
  };
  const read = (at: number): ReadEvent => readEvent(parseJson(lines[at]!, limits));
  return readAll(lines.length, read, (at) => `line ${at + 1}`);
}

/** Reads digests that the caller has computed, 32 bytes each. */
export function readDigests(bytes: Uint8Array): Events {
  const count = bytes.length / DIGEST_BYTES;
  if (!Number.isInteger(count)) {
    throw new QedError(
      'digest-malformed',
      `invalid digest list: ${bytes.length} bytes is not a multiple of 32`,
    );
  }
  checkCount(count);
  return { eventDigests: bytes };
}

/**
 * Validates and hashes events. `locate` names the position of an invalid one. Nothing may modify
 * what `read` returns until a node has encoded it in a record.
 */
export function readAll(
  count: number,
  read: (at: number) => ReadEvent,
  locate?: (at: number) => string,
): Events {
  checkCount(count);
  const eventDigests = new Uint8Array(count * DIGEST_BYTES);
  const payloads: (Uint8Array | undefined)[] = [];
  const labels: (readonly string[])[] = [];
  const tenants: (string | undefined)[] = [];
  try {
    for (let at = 0; at < count; at++) {
      const one = read(at);
      if (one.labels) checkGivenLabels(one.labels);
      if (one.tenant !== undefined && one.tenant !== tenants.at(-1)) checkTenantName(one.tenant);
      payloads.push(payloadOf(one.event, eventDigests, at * DIGEST_BYTES));
      labels.push(one.labels ?? NO_LABELS);
      tenants.push(one.tenant);
    }
  } catch (error) {
    if (!locate || !(error instanceof QedError)) throw error;
    throw new QedError(error.code, `${locate(payloads.length)}: ${error.message}`, { hint: error.hint });
  }
  digestEach(nativeHash, payloads, eventDigests);
  return markChecked({
    eventDigests,
    events: payloads.some((payload) => payload !== undefined) ? payloads : undefined,
    labels: labels.some(({ length }) => length > 0) ? labels : undefined,
    tenants: tenants.some((name) => name !== undefined) ? tenants : undefined,
  });
}

const NO_LABELS: readonly string[] = [];

/** Returns the payload. If there is only a digest, writes it to `out`. */
function payloadOf(event: ReadEvent['event'], out: Uint8Array, at: number): Uint8Array | undefined {
  if (typeof event === 'object' && 'eventDigest' in event) {
    out.set(event.eventDigest, at);
    return undefined;
  }
  // Buffers come from a pool, whereas TextEncoder allocates native memory for each string.
  const payload = typeof event === 'string' ? Buffer.from(event) : event;
  if (payload.length > EVENT_BYTES_MAX)
    throw new QedError(
      'body-too-large',
      `the event has ${payload.length} bytes; the limit is ${EVENT_BYTES_MAX}`,
    );
  return payload;
}

function checkCount(count: number): void {
  if (count === 0) throw new QedError('batch-empty', 'the batch is empty');
  if (count > BATCH_EVENTS_MAX) {
    throw new QedError('batch-too-large', `the batch has more than ${BATCH_EVENTS_MAX} events`);
  }
}

export function checkText(text: string, where: string): string {
  if (!isUnicode(text)) throw badRequest(`${where}: invalid Unicode (lone surrogate)`);
  return text;
}

/** Accepts only canonical base64, unlike Node's decoder. */
export function base64Bytes(text: string, where: string): Uint8Array {
  const bytes = Buffer.from(text, 'base64');
  if (bytes.toString('base64') !== text) throw badRequest(`${where}: not canonical base64`);
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}
