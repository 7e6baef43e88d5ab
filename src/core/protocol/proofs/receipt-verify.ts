// Verifies receipts. The count, digests, tenants, given labels, offsets and kind come only from the
// writer's request.
import { ByteReader } from '../../base/bytes.ts';
import { QedError } from '../../base/errors.ts';
import { concatAll, equalBytes } from '../../crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { encodeEntries } from '../../trees/history/entry.ts';
import { leafHashesTo } from '../../trees/history/merkle.ts';
import { checkInclusions } from '../../trees/history/verify.ts';
import { HEADER_BYTES_MAX, writeHeader, type Header } from '../header.ts';
import { KIND } from '../entry-kinds.ts';
import { gatewayLabel, labelDigest } from '../labels.ts';
import { SKEW_MS } from '../limits.ts';
import { gatewaySaltKey, requestSaltKey, saltsOf } from '../salt.ts';
import { blindAll, tenantIdOf, type Tenant } from '../tenant.ts';
import { parseWriter } from '../writer-identity.ts';
import {
  readDigest,
  readFields,
  readNumber,
  type SignedSnapshot,
  object,
  pair,
  parseSignedSnapshot,
} from './proof.ts';
import { readReceipt, readReceiptHeader, type Receipt } from './receipt.ts';

export interface SentEvent {
  /** SHA-256 of the payload, not blinded. */
  readonly payloadDigest: Uint8Array;
  readonly isPayloadSent: boolean;
  readonly labels?: readonly string[] | undefined;
  readonly tenant?: Tenant | undefined;
}

export interface ReceiptQuery {
  readonly events: readonly SentEvent[];
  /** The request's idempotency key, of 16 bytes. Unused for gateways. */
  readonly idempotencyKey?: Uint8Array | undefined;
  /**
   * The idempotency key of each event, for a multi append, in which each event is a request of its
   * own.
   */
  readonly eventKeys?: readonly Uint8Array[] | undefined;
  /** The gateway that sent the events. `offset` is the offset of the first event. */
  readonly gateway?:
    | { readonly secret: Uint8Array; readonly range: number; readonly offset: number }
    | undefined;
  /** The verifier's clock. */
  readonly now: number;
  /** When a random idempotency key was created, or a gateway accepted the events. */
  readonly createdAt?: number | undefined;
  /** The expected credential name. */
  readonly credential?: string | undefined;
  /**
   * The minimum time for which the log must promise to keep stored payloads. Infinity means for
   * ever.
   */
  readonly lifetimeMinMs?: number | undefined;
  /** Whether to accept that the log did not store a payload that was sent. */
  readonly allowNotStored?: boolean | undefined;
}

export interface ReceiptEvent {
  readonly version: number;
  /** The event's digest as logged, which is blinded for a named tenant. */
  readonly eventDigest: Uint8Array;
  readonly header: Header;
}

export interface CheckedReceipt {
  readonly events: readonly ReceiptEvent[];
  /**
   * Why the verdict is incomplete: `receipt-keyless`, `receipt-time` or `payload-not-stored`. The
   * last two leave inclusion proven, so the events must not be resent.
   */
  readonly incomplete: readonly QedError[];
}

export interface SignedReceipt {
  readonly receipt: Receipt;
  readonly signedSnapshot: SignedSnapshot;
}

export interface AppendResponse extends SignedReceipt {
  readonly versions: readonly [number, number];
  readonly eventDigest?: Uint8Array;
}

const SIGNED = { receipt: readReceipt, signedSnapshot: parseSignedSnapshot };
const readSingle = object('the response', { eventDigest: readDigest, version: readNumber, ...SIGNED });
const readBulk = object('the response', { versions: pair(readNumber), ...SIGNED });

export function parseAppendResponse(json: unknown): AppendResponse {
  if ('versions' in readFields(json, 'the response')) return readBulk(json);
  const { version, ...response } = readSingle(json);
  return { versions: [version, version], ...response };
}

const headerBuffer = new Uint8Array(HEADER_BYTES_MAX);

/** Throws unless exactly the events of the query are in the snapshot, which the caller verifies. */
export function checkAppendResponse(
  { receipt, signedSnapshot: { snapshot }, versions, eventDigest }: AppendResponse,
  query: ReceiptQuery,
  hash: Hash,
): CheckedReceipt {
  const sent = query.events;
  if (sent.length === 0) throw new QedError('batch-empty', 'a receipt covers at least one event');
  if (sent.some(({ payloadDigest }) => payloadDigest.length !== DIGEST_BYTES))
    throw new QedError('digest-malformed', 'a payload digest must have 32 bytes');
  if (sent.length - 1 > snapshot.version - receipt.version)
    throw mismatch('its versions exceed the snapshot');
  const headers = rebuildHeaders(receipt, query, hash);
  const eventDigests = blindAll(
    hash,
    concatAll(sent.map((event) => event.payloadDigest)),
    sent.map((event) => event.tenant),
  );
  const headerDigests = new Uint8Array(eventDigests.length);
  headers.forEach((header, i) => {
    hash.digestTo(
      headerBuffer.subarray(0, writeHeader(headerBuffer, 0, header)),
      headerDigests,
      i * DIGEST_BYTES,
    );
  });
  const leafHashes = new Uint8Array(eventDigests.length);
  leafHashesTo(
    hash,
    encodeEntries({ ...receipt, eventDigests, headerDigests, kind: KIND.client }),
    leafHashes,
    0,
  );
  const leaves = sent.map((_, i) => ({ version: receipt.version + i, leaf: digestAt(leafHashes, i) }));
  if (!checkInclusions(hash, leaves, snapshot.version + 1, receipt.history, snapshot.historyDigest))
    throw mismatch('the events, as sent, are not under the signed root');
  checkExpectations(receipt, query, headers, hash);
  const last = sent.length - 1;
  if (versions[0] !== receipt.version || versions[1] !== receipt.version + last)
    throw mismatch('the response names other versions');
  if (eventDigest && !equalBytes(eventDigest, digestAt(eventDigests, last)))
    throw mismatch('the response names another event digest');
  return {
    events: headers.map((header, i) => ({
      version: receipt.version + i,
      eventDigest: digestAt(eventDigests, i),
      header,
    })),
    incomplete: incompleteChecks(receipt, query, headers),
  };
}

function rebuildHeaders(receipt: Receipt, query: ReceiptQuery, hash: Hash): readonly Header[] {
  const { eventKeys, gateway, events } = query;
  const salts = eventKeys
    ? concatAll(
        eventKeys.map((key) => saltsOf(hash, saltKeyOf(receipt, { idempotencyKey: key }, hash), 0, 1)),
      )
    : saltsOf(hash, saltKeyOf(receipt, query, hash), gateway?.offset ?? 0, events.length);
  const reader = new ByteReader(receipt.headers, (reason) =>
    mismatch(`cannot decode its headers: ${reason}`),
  );
  const digestOf = cachedLabelDigests(hash);
  const headers = query.events.map(({ labels = [], tenant }, i) =>
    readReceiptHeader(reader, {
      salt: digestAt(salts, i),
      tenantId: tenantIdOf(tenant),
      writer: receipt.writer,
      version: receipt.version + i,
      time: receipt.time,
      labelDigests: labels.map((label) => digestOf(label, tenant)),
    }),
  );
  reader.end();
  return headers;
}

function cachedLabelDigests(hash: Hash): (label: string, tenant: Tenant | undefined) => Uint8Array {
  const tenants = new Map<Tenant | undefined, Map<string, Uint8Array>>();
  return (label, tenant) => {
    let digests = tenants.get(tenant);
    if (!digests) tenants.set(tenant, (digests = new Map<string, Uint8Array>()));
    let digest = digests.get(label);
    if (!digest) digests.set(label, (digest = labelDigest(hash, label, tenant)));
    return digest;
  };
}

function saltKeyOf(
  { seed }: Receipt,
  { gateway, idempotencyKey }: Partial<ReceiptQuery>,
  hash: Hash,
): Uint8Array {
  if (gateway && !seed) return gatewaySaltKey(hash, gateway.secret, gateway.range);
  if (!gateway && seed) return requestSaltKey(hash, seed, idempotencyKey);
  throw mismatch(gateway ? 'a gateway receipt must not have a seed' : 'it has no seed');
}

function checkExpectations(
  receipt: Receipt,
  query: ReceiptQuery,
  headers: readonly Header[],
  hash: Hash,
): void {
  const writer = parseWriter(receipt.writer);
  const { gateway, credential = writer?.credential, lifetimeMinMs = 0 } = query;
  if (writer?.range !== gateway?.range || writer?.credential !== credential)
    throw mismatch(`its writer is "${receipt.writer}"`);
  const digestOf = cachedLabelDigests(hash);
  headers.forEach(({ expiresAt, derived }, i) => {
    if (expiresAt > 0 && expiresAt - receipt.time < lifetimeMinMs)
      throw mismatch(`version ${receipt.version + i} expires after only ${expiresAt - receipt.time} ms`);
    const label = gateway && digestOf(gatewayLabel(gateway.range), query.events[i]!.tenant);
    if (label && !derived.some((link) => equalBytes(link.labelDigest, label)))
      throw mismatch(`version ${receipt.version + i} lacks the gateway label`);
  });
}

export function incompleteChecks(
  { version, time }: Pick<Receipt, 'version' | 'time'>,
  query: ReceiptQuery,
  headers: readonly Header[],
): QedError[] {
  const { now, createdAt = 0, events } = query;
  const errors: QedError[] = [];
  if (!query.gateway && !query.idempotencyKey?.some((byte) => byte !== 0))
    errors.push(
      new QedError('receipt-keyless', 'cannot tie the receipt to this request: it had no idempotency key'),
    );
  if (time > now + SKEW_MS || time < createdAt - SKEW_MS) {
    const when = time > now ? `${time - now} ms in the future` : `${createdAt - time} ms before its request`;
    errors.push(new QedError('receipt-time', `version ${version} is logged, but is dated ${when}`));
  }
  const dropped = headers.findIndex(({ stored }, i) => events[i]!.isPayloadSent && !stored);
  if (dropped >= 0 && !query.allowNotStored) {
    const hint = 'Do not add it again. A node or proxy dropped the payload: report it to the log operator.';
    errors.push(
      new QedError(
        'payload-not-stored',
        `version ${version + dropped} is logged, but its payload is not stored`,
        { hint },
      ),
    );
  }
  return errors;
}

function digestAt(digests: Uint8Array, index: number): Uint8Array {
  return digests.subarray(index * DIGEST_BYTES, (index + 1) * DIGEST_BYTES);
}

function mismatch(reason: string): QedError {
  return new QedError('receipt-mismatch', `the receipt does not match the request: ${reason}`);
}
