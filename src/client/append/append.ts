// Validates and encodes appends of events or precomputed digests.
import { concatAll, encodeHex, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { copyArgument } from '../../core/base/options.ts';
import { QedError } from '../../core/base/errors.ts';
import { type ApiRequest } from '../transport/request-retry.ts';
import {
  bytesOf,
  IDEMPOTENCY_KEY_BYTES,
  post,
  postBytes,
  type Payload,
  type IdempotencyKey,
  type Session,
} from '../session.ts';
import { deadline, tenantName, type TenantOption } from '../../core/verify/live/session.ts';
import { BATCH_EVENTS_MAX } from '../../core/protocol/limits.ts';
import { formatPayload } from '../../core/protocol/proofs/listed-entry.ts';
import { idempotencyKeyFromText } from '../../core/protocol/salt.ts';
import { checkDigest } from '../../core/protocol/arguments.ts';
import { type Coalesce } from './coalesce.ts';
import {
  addedJson,
  sendAlone,
  type Added,
  type AddedBulk,
  type Call,
  type IndexReport,
  type Item,
} from './send.ts';

/**
 * Maximum size of an event to coalesce. Larger events are sent alone, which bounds the size of a
 * coalesced request.
 */
export const COALESCED_BYTES_MAX = 16 * 1024;

export interface AddOptions {
  /**
   * 16 bytes, or a string such as `acme/order-4711`. Requests with the same key and events are
   * logged once. Keys are scoped to the credential, so include the tenant. Default: random.
   */
  readonly idempotencyKey?: Uint8Array | string | undefined;
  /** Up to 15 labels, such as `user:alice`, for use with `findByLabel`. */
  readonly labels?: readonly string[] | undefined;
  /** Default: the tenant of the client. */
  readonly tenant?: TenantOption;
  /** When the caller generated a random `idempotencyKey`. The events must not be dated earlier. */
  readonly keyCreatedAt?: number | undefined;
}

export interface BulkOptions extends Omit<AddOptions, 'labels'> {
  /** The labels of each event, in the order of the events. */
  readonly labels?: readonly (readonly string[])[] | undefined;
  /** The tenant of each event. Undefined selects `tenant`. */
  readonly tenants?: readonly (TenantOption | undefined)[] | undefined;
}

/** The condition of an append, which only the relay uses. The public client does not accept it. */
interface Condition {
  /** Fails with `digest-present` if the log has the event's digest. That refusal is not proven. */
  readonly ifAbsent?: boolean | undefined;
}

type CallOptions = Omit<BulkOptions, 'tenant'> &
  Condition & { readonly tenant?: TenantOption | undefined; readonly reportsUnindexed?: boolean };

export async function add(
  session: Session,
  coalesce: Coalesce,
  event: Payload,
  options: AddOptions = {},
): Promise<Added> {
  return addedOf(await sendOne(session, coalesce, event, options, false));
}

/** Like `add`, but also asks the node which label rules could not index the event. */
export async function addWithReport(
  session: Session,
  coalesce: Coalesce,
  event: Payload,
  options: AddOptions,
): Promise<Added & IndexReport> {
  const result = await sendOne(session, coalesce, event, options, true);
  return { ...addedOf(result), unindexed: result.unindexed! };
}

function sendOne(
  session: Session,
  coalesce: Coalesce,
  event: Payload,
  { idempotencyKey, labels, tenant, keyCreatedAt }: AddOptions,
  reportsUnindexed: boolean,
) {
  // The fields are listed, because rest and spread syntax would take a twentieth of the call's
  // time.
  const options = {
    idempotencyKey,
    labels: labels && [labels],
    tenant,
    keyCreatedAt,
    reportsUnindexed,
  };
  const call = callOf(session, eventItems(session, [event], options), options);
  return call.item !== undefined ? coalesce(call) : sendAlone(session, call);
}

/**
 * The call for one event, for a sender that makes its own multi appends. The call has an `item` at
 * any size, and asks which label rules could not index the event.
 */
export function singleCall(
  session: Session,
  event: Payload,
  { idempotencyKey, tenant, ifAbsent }: Pick<AddOptions, 'idempotencyKey' | 'tenant'> & Condition,
): Call {
  const options = { idempotencyKey, tenant, ifAbsent, reportsUnindexed: true };
  return callOf(session, eventItems(session, [event], options), options, Infinity);
}

function addedOf(result: AddedBulk): Added {
  const { included, writer, time, signedSnapshot, save, verified, verdict } = result;
  const eventDigest = result.eventDigests[0]!;
  const version = result.versionFirst;
  const toJSON = addedJson;
  return { version, time, eventDigest, writer, included, verified, verdict, signedSnapshot, save, toJSON };
}

export async function addBulk(
  session: Session,
  events: readonly Payload[],
  options: BulkOptions = {},
): Promise<AddedBulk> {
  return sendAlone(session, callOf(session, eventItems(session, events, options), options));
}

function eventItems(session: Session, events: readonly Payload[], options: CallOptions): readonly Item[] {
  const payloads = events.map(bytesOf);
  const digests = payloads.map((payload) => session.primitives.hash.digest(payload));
  return itemsOf(session, digests, session.sendPayloads ? payloads : [], options);
}

/**
 * Appends events by their digests. Each digest is the plain SHA-256 of a payload, even for a named
 * tenant.
 */
export async function addDigests(
  session: Session,
  digests: readonly Uint8Array[],
  options: BulkOptions = {},
): Promise<AddedBulk> {
  digests.forEach(checkDigest);
  return sendAlone(session, callOf(session, itemsOf(session, copyArgument(digests), [], options), options));
}

function itemsOf(
  session: Session,
  digests: readonly Uint8Array[],
  payloads: readonly Uint8Array[],
  { labels, tenants, tenant = session.tenant, ifAbsent }: CallOptions,
): readonly Item[] {
  const count = digests.length;
  if (count === 0) throw new QedError('batch-empty', 'there is no event to add');
  if (count > BATCH_EVENTS_MAX)
    throw new QedError('batch-too-large', `batch has ${count} events; the maximum is ${BATCH_EVENTS_MAX}`);
  if (labels && labels.length !== count)
    throw new QedError('bad-request', `got ${labels.length} label lists for ${count} events`);
  // JavaScript callers are not type-checked. Each character of a string would select a tenant.
  const isList: boolean = tenants === undefined || Array.isArray(tenants);
  if (!isList) throw new QedError('bad-request', 'tenants must be an array with one tenant per event');
  if (tenants && tenants.length !== count)
    throw new QedError('bad-request', `got ${tenants.length} tenants for ${count} events`);
  if (labels?.some((one) => !Array.isArray(one)))
    throw new QedError('bad-request', 'labels must be an array of strings', {
      hint: "Write labels: ['user:alice'].",
    });
  return digests.map((payloadDigest, i) => ({
    payloadDigest,
    payload: payloads[i],
    labels: labels?.[i]?.length ? [...labels[i]] : undefined,
    tenant: tenants?.[i] ?? tenant,
    ifAbsent: ifAbsent ? true : undefined,
  }));
}

/** Builds the request of an append. Uses a binary body if the events need no other fields. */
function requestOf(items: readonly Item[], key: IdempotencyKey, itemsJson: () => string): ApiRequest {
  // The bulk routes take no condition.
  if (items[0]!.ifAbsent)
    return post('/events', 'application/json', encodeUtf8(itemsJson().slice(1, -1)), key);
  if (items.every(({ labels, tenant }) => !labels && tenant === undefined)) {
    const first = items[0]!.payload;
    if (!first)
      return postBytes('/events/bulk/digests', concatAll(items.map((item) => item.payloadDigest)), key);
    // Copy the payload, because the caller may reuse the event's buffer.
    if (items.length === 1 && first.length > 0) return postBytes('/events', new Uint8Array(first), key);
  }
  return post('/events/bulk', 'application/json', encodeUtf8(`{"events":${itemsJson()}}`), key);
}

function formatItem({ payload, payloadDigest, labels, tenant, ifAbsent }: Item): object {
  // The fields are listed, because spreading would cost as much as hashing the event.
  const { event, eventBase64 } = payload ? formatPayload(payload) : {};
  return {
    event,
    eventBase64,
    eventDigest: payload ? undefined : encodeHex(payloadDigest),
    empty: payload?.length === 0 ? true : undefined,
    labels,
    tenant: tenantName(tenant),
    ifAbsent,
  };
}

function callOf(
  session: Session,
  items: readonly Item[],
  options: CallOptions,
  itemBytesMax = COALESCED_BYTES_MAX,
): Call {
  const key = options.idempotencyKey ?? session.random(IDEMPOTENCY_KEY_BYTES);
  const createdAt = options.idempotencyKey === undefined ? session.now() : options.keyCreatedAt;
  let json: string | undefined;
  const itemsJson = (): string => (json ??= JSON.stringify(items.map(formatItem)));
  const request = requestOf(items, key, itemsJson);
  const until = deadline(session);
  const idempotencyKey =
    typeof key === 'string' ? idempotencyKeyFromText(session.primitives.hash, encodeUtf8(key)) : key;
  // Encode the item now, because the caller may reuse the event's buffer.
  const item =
    items.length === 1 && request.body!.length <= itemBytesMax
      ? `{"idempotencyKey":"${encodeHex(idempotencyKey)}","event":${itemsJson().slice(1, -1)}}`
      : undefined;
  const { reportsUnindexed = false } = options;
  return { items, idempotencyKey, createdAt, until, request, item, reportsUnindexed };
}
