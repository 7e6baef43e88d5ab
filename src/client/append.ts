// Appends events or precomputed digests. All retries of an append share one idempotency key, so it
// is logged once. The receipt in the response proves the events, their labels and tenants.
import { readSignedSnapshot, type SignedSnapshot } from '../protocol/proofs/proof.ts';
import { concatAll, encodeHex, encodeUtf8 } from '../crypto/encoding.ts';
import { copyArgument } from '../base/options.ts';
import { QedError } from '../base/errors.ts';
import { isObject } from '../base/json.ts';
import { COALESCED_BYTES_MAX } from './transport/coalesce.ts';
import { type ApiRequest } from './transport/request-retry.ts';
import { conclude, type Checked, appendCheck, type Check } from '../verify/checks.ts';
import {
  bytesOf,
  deadline,
  IDEMPOTENCY_KEY_BYTES,
  notRolledBack,
  post,
  postBytes,
  acceptSnapshot,
  withOrigin,
  type Content,
  type IdempotencyKey,
  type Session,
  tenantName,
  type TenantOption,
} from './session.ts';
import { BATCH_EVENTS_MAX } from '../protocol/limits.ts';
import { formatPayload } from '../protocol/proofs/listed-entry.ts';
import {
  checkAppendResponse,
  parseAppendResponse,
  type ReceiptQuery,
  type SentEvent,
  type AppendResponse,
} from '../protocol/proofs/receipt-verify.ts';
import { idempotencyKeyFromText } from '../protocol/salt.ts';
import { type Tenant } from '../protocol/tenant.ts';
import { rootBefore } from '../trees/history/verify.ts';
import { formatSavedReceipt } from '../verify/queries/receipt.ts';
import { saveProof } from './save.ts';
import { checkDigest } from '../protocol/arguments.ts';

export interface AddOptions {
  /**
   * 16 bytes, or a string such as `shop/order-4711`. Requests with the same key and events are
   * logged once. Keys are scoped to the credential. Default: random.
   */
  readonly idempotencyKey?: Uint8Array | string | undefined;
  /** Up to 15 labels, such as `user:alice`, for use with `find`. */
  readonly labels?: readonly string[] | undefined;
  /** Default: the tenant of the client. */
  readonly tenant?: TenantOption | undefined;
  /** When the caller generated a random `idempotencyKey`. The events must not be dated earlier. */
  readonly keyCreatedAt?: number | undefined;
}

export interface BulkOptions extends Omit<AddOptions, 'labels'> {
  /** The labels of each event, in the order of the events. */
  readonly labels?: readonly (readonly string[])[] | undefined;
  /** The tenant of each event. Undefined selects `tenant`. */
  readonly tenants?: readonly (TenantOption | undefined)[] | undefined;
}

interface Appended extends Checked {
  /**
   * True if inclusion is proven. The verdict can still be incomplete, because the log misdated the
   * events or did not store their payloads. Do not resend them.
   */
  readonly included: boolean;
  readonly writer: string;
  readonly time: number;
  readonly signedSnapshot: SignedSnapshot;
  /** The text of a saved proof for `verifyFile`: of all events, or only of the one at `index`. */
  readonly save: (index?: number) => Promise<string>;
}

export interface Added extends Appended {
  /** As logged: blinded for a named tenant. */
  readonly eventDigest: Uint8Array;
  readonly version: number;
}

export interface AddedBulk extends Appended {
  readonly eventDigests: readonly Uint8Array[];
  readonly versions: readonly number[];
  readonly versionFirst: number;
  readonly versionLast: number;
}

interface Item {
  readonly payloadDigest: Uint8Array;
  readonly payload: Uint8Array | undefined;
  readonly labels: readonly string[] | undefined;
  readonly tenant: TenantOption | undefined;
}

export async function add(
  session: Session,
  event: Content,
  { idempotencyKey, labels, tenant, keyCreatedAt }: AddOptions = {},
): Promise<Added> {
  // Rest and spread syntax would take a twentieth of the call.
  const options = { idempotencyKey, labels: labels && [labels], tenant, keyCreatedAt };
  const added = await addBulk(session, [event], options);
  const { included, writer, time, signedSnapshot, save, verified, verdict } = added;
  const [eventDigest, version] = [added.eventDigests[0]!, added.versionFirst];
  return { eventDigest, version, included, writer, time, signedSnapshot, save, verified, verdict };
}

export async function addBulk(
  session: Session,
  events: readonly Content[],
  options: BulkOptions = {},
): Promise<AddedBulk> {
  const payloads = events.map(bytesOf);
  const digests = payloads.map((payload) => session.primitives.hash.digest(payload));
  return append(session, itemsOf(session, digests, session.sendEvents ? payloads : [], options), options);
}

/** Takes the SHA-256 of each payload, also for a named tenant. */
export async function addDigests(
  session: Session,
  digests: readonly Uint8Array[],
  options: BulkOptions = {},
): Promise<AddedBulk> {
  digests.forEach(checkDigest);
  return append(session, itemsOf(session, copyArgument(digests), [], options), options);
}

function itemsOf(
  session: Session,
  digests: readonly Uint8Array[],
  payloads: readonly Uint8Array[],
  { labels, tenants, tenant = session.tenant }: BulkOptions,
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
  }));
}

/** Uses a binary body if the events need no other fields. */
function requestOf(items: readonly Item[], key: IdempotencyKey, itemsJson: () => string): ApiRequest {
  if (items.every(({ labels, tenant }) => !labels && tenant === undefined)) {
    const first = items[0]!.payload;
    if (!first)
      return postBytes('/events/bulk/digests', concatAll(items.map((item) => item.payloadDigest)), key);
    // Copied, because the caller may reuse the event's buffer.
    if (items.length === 1 && first.length > 0) return postBytes('/events', new Uint8Array(first), key);
  }
  return post('/events/bulk', 'application/json', encodeUtf8(`{"events":${itemsJson()}}`), key);
}

function formatItem({ payload, payloadDigest, labels, tenant }: Item): object {
  // Spreading would cost as much as hashing the event.
  const { event, eventBase64 } = payload ? formatPayload(payload) : {};
  return {
    event,
    eventBase64,
    eventDigest: payload ? undefined : encodeHex(payloadDigest),
    empty: payload?.length === 0 ? true : undefined,
    labels,
    tenant: tenantName(tenant),
  };
}

/** Names the verified head, so that the response can prove consistency with it. */
function withHead(
  request: ApiRequest,
  origin: Readonly<Record<string, string>>,
  version: number,
  item: string | undefined,
): ApiRequest {
  const headers = version < 0 ? origin : { ...origin, 'qed-verified-version': String(version) };
  return {
    ...request,
    headers: { ...request.headers, ...headers },
    coalescible: item === undefined ? undefined : { item, headers },
  };
}

/** Coalesced calls share the JSON of their snapshot, which is then parsed and verified once. */
const parsedSnapshots = new WeakMap<object, SignedSnapshot>();

function readSharedSnapshot(json: unknown, what: string): SignedSnapshot {
  if (!isObject(json)) return readSignedSnapshot(json, what);
  const signed = parsedSnapshots.get(json) ?? readSignedSnapshot(json, what);
  parsedSnapshots.set(json, signed);
  return signed;
}

function readResponse(json: unknown) {
  if (!isObject(json)) return { ...parseAppendResponse(json), incremental: undefined };
  const { incremental, ...appended } = json;
  return { ...parseAppendResponse(appended, readSharedSnapshot), incremental };
}

function append(session: Session, items: readonly Item[], options: BulkOptions): Promise<AddedBulk> {
  const key = options.idempotencyKey ?? session.random(IDEMPOTENCY_KEY_BYTES);
  const createdAt = options.idempotencyKey === undefined ? session.now() : options.keyCreatedAt;
  let json: string | undefined;
  const itemsJson = (): string => (json ??= JSON.stringify(items.map(formatItem)));
  const [request, until] = [requestOf(items, key, itemsJson), deadline(session)];
  const idempotencyKey =
    typeof key === 'string' ? idempotencyKeyFromText(session.primitives.hash, encodeUtf8(key)) : key;
  // Encoded now, because the caller may reuse the event's buffer.
  const item =
    items.length === 1 && request.body!.length <= COALESCED_BYTES_MAX
      ? `{"idempotencyKey":"${encodeHex(idempotencyKey)}","event":${itemsJson().slice(1, -1)}}`
      : undefined;
  /** A stale receipt causes a retry, which can fail although the events are logged. */
  let logged: number | undefined;
  return notRolledBack(session, async (attempt, since) => {
    const reply = await withOrigin(attempt, until, async (origin) => {
      const sent = withHead(request, origin, (await session.head?.version()) ?? -1, item);
      return attempt.caller.callJson(sent, until);
    });
    const response = readResponse(reply);
    [, logged] = response.versions;
    const events = await sentEvents(session, items);
    const query = { events, idempotencyKey, createdAt, now: session.now(), credential: session.writer };
    return acceptReceipt(attempt, response, query, since, until);
  }).catch((error: unknown) => {
    throw logged === undefined ? error : withAppendedHint(logged, error);
  });
}

/** Runs after the append, because the first event of a tenant creates the tenant secret. */
async function sentEvents(session: Session, items: readonly Item[]): Promise<readonly SentEvent[]> {
  const tenants = new Map<TenantOption | undefined, Tenant | undefined>();
  for (const { tenant } of items)
    if (!tenants.has(tenant)) tenants.set(tenant, await session.resolveTenant(tenant));
  return items.map(({ payloadDigest, payload, labels, tenant }) => ({
    payloadDigest,
    isPayloadSent: payload !== undefined,
    labels,
    tenant: tenants.get(tenant),
  }));
}

async function acceptReceipt(
  session: Session,
  response: AppendResponse & { readonly incremental: unknown },
  query: ReceiptQuery & { readonly idempotencyKey: Uint8Array },
  since: number,
  until: number,
): Promise<AddedBulk> {
  const { hash } = session.primitives;
  const { receipt, signedSnapshot, incremental } = response;
  const { events, incomplete } = checkAppendResponse(response, query, hash);
  const [from, to] = [receipt.version, events.at(-1)!.version];
  const prefix =
    from === 0 ? undefined : { version: from - 1, historyDigest: rootBefore(hash, from, receipt.history) };
  const accepted = await acceptSnapshot(session, signedSnapshot, since, until, { prefix, incremental });
  const open = incomplete.map(({ code, message, hint }): Check => ({
    name: 'append',
    status: 'incomplete',
    code,
    message: hint === undefined ? message : `${message}. ${hint}`,
  }));
  return {
    eventDigests: events.map(({ eventDigest }) => eventDigest),
    versions: events.map(({ version }) => version),
    versionFirst: from,
    versionLast: to,
    included: session.trust !== undefined && incomplete.every(({ code }) => code !== 'receipt-keyless'),
    writer: receipt.writer,
    time: receipt.time,
    signedSnapshot,
    async save(index) {
      const sent = events.map((event, i) => ({ ...event, ...query.events[i]! }));
      const { request, ...input } = formatSavedReceipt(hash, response, sent, index);
      return saveProof(session, [{ kind: 'receipt', request, pinned: accepted, inputs: [input] }]);
    },
    ...conclude(session, ['append'], [...accepted.checks, appendCheck({ from, to }), ...open]),
  };
}

/**
 * Adds a hint when verification could not complete. A retry may duplicate the events, but a proxy
 * can also forge the response, so they may not be logged.
 */
function withAppendedHint(version: number, error: unknown): unknown {
  if (!(error instanceof QedError) || error.kind === 'verification') return error;
  const hint = 'The events may or may not be logged. Request a membership proof before you add them again.';
  const message = `cannot verify that the log accepted the events up to version ${version}: ${error.message}`;
  return new QedError(error.code, message, { hint, cause: error });
}
