// Encoding and validation of one request in a record, without its payloads.
//
//   request   u8 kind ‖ u8 length ‖ writer ‖ seed[16] ‖ source ‖ content ‖ flags(payload is stored)
//             ‖ for a retention policy: (0 | 1 ‖ u64 readAtSize)
//             ‖ for an erasure: (0 | 1 ‖ u64 referenced time ‖ u16 count ‖ u64 covered versions)
//   source    0 ‖ idempotency key[16], zeros if none
//           | 1 ‖ u64 range ‖ u64 offset ‖ salt key[32] ‖ u8 length ‖ owner
//           | 2 ‖ u64 readAtSize, for a credential event or label rules
//           | 3 ‖ idempotency key[16], for a client or activity event with `ifAbsent`
//   content   u16 number of events ‖ digests ‖ flags(payload was sent)
//             ‖ (0 | 1 ‖ names(tenants)) ‖ (0 | 1 ‖ u8 number of labels per event ‖ names(labels))
//   flags     0 if none is set | 1 ‖ u8 per event
//   names     u32 length ‖ all names in UTF-8 ‖ u16 per name: its length in UTF-16 code units
import { ByteReader, ByteWriter, isSize, U64_BYTES } from '../../core/base/bytes.ts';
import { QedError } from '../../core/base/errors.ts';
import { decodeUtf8, encodeUtf8, equalBytes } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';
import { isTenantKind, KIND, kindName } from '../../core/protocol/entry-kinds.ts';
import { checkGivenLabels } from '../../core/protocol/labels.ts';
import { BATCH_EVENTS_MAX, EVENT_BYTES_MAX, REQUEST_LABELS_MAX } from '../../core/protocol/limits.ts';
import { SEED_BYTES } from '../../core/protocol/salt.ts';
import { checkTenantName } from '../../core/protocol/tenant.ts';
import { isActivityKind } from '../../core/protocol/system-events/activity.ts';
import { upgradeRequired } from '../../core/base/versions.ts';
import { parseWriter, RANGE_MAX } from '../../core/protocol/writer-identity.ts';
import {
  isChecked,
  REQUEST_KEY_BYTES,
  type AppendRequest,
  type ErasureScope,
  type Events,
  type GatewayDelivery,
} from './request.ts';

const NO_KEY = new Uint8Array(REQUEST_KEY_BYTES);
const LENGTH_BYTES = 4;
/** Kind, writer length, seed, type of source, number of events and four optional sections. */
const FIXED_BYTES = 1 + 1 + SEED_BYTES + 1 + 2 + 4;
const GATEWAY_BYTES = 2 * U64_BYTES + DIGEST_BYTES + 1;
const SOURCE = { client: 0, gateway: 1, readAtSize: 2, ifAbsent: 3 } as const;
const hasSizeInSource = (kind?: number): boolean => kind === KIND.credential || kind === KIND.rules;

type Payload = Uint8Array | null | undefined;
const isSent = (payload: Payload): boolean => payload !== undefined;
const isStored = (payload: Payload): boolean => payload !== undefined && payload !== null;
const isFilled = ({ length }: readonly string[]): boolean => length > 0;

export function entryCountOf({ eventDigests }: Pick<AppendRequest, 'eventDigests'>): number {
  return eventDigests.length / DIGEST_BYTES;
}

export function labelCountOf({ labels = [] }: Pick<AppendRequest, 'labels'>): number {
  return labels.reduce((sum, { length }) => sum + length, 0);
}

/** The encoded size, including payloads. */
export function requestBytes({
  kind,
  readAtSize,
  scope,
  writer,
  eventDigests,
  gateway,
  events,
  tenants,
  labels,
}: AppendRequest): number {
  let bytes = FIXED_BYTES + writer.length + eventDigests.length;
  if (hasSizeInSource(kind) && readAtSize !== undefined) bytes += U64_BYTES;
  else bytes += gateway ? GATEWAY_BYTES + gateway.owner.length : REQUEST_KEY_BYTES;
  if (kind === KIND.retention) bytes += readAtSize === undefined ? 1 : 1 + U64_BYTES;
  if (kind === KIND.erasure) bytes += scope ? 1 + U64_BYTES + 2 + scope.covered.length * U64_BYTES : 1;
  if (events?.some(isSent)) bytes += events.length;
  if (events?.some(isStored))
    for (const event of events) bytes += event ? 1 + LENGTH_BYTES + event.length : 1;
  if (tenants?.some(Boolean)) bytes += LENGTH_BYTES + namesBytes(tenants);
  if (labels?.some(isFilled))
    bytes +=
      labelsBytes.get(labels) ?? labels.reduce((sum, names) => sum + 1 + namesBytes(names), LENGTH_BYTES);
  return bytes;
}

/** The sizes that `decodeEvents` has seen. Measuring a request again would read every character. */
const labelsBytes = new WeakMap<NonNullable<Events['labels']>, number>();

function namesBytes(names: readonly (string | undefined)[]): number {
  let bytes = 0;
  for (const name of names) bytes += 2 + (name ? utf8Length(name) : 0);
  return bytes;
}

function utf8Length(text: string): number {
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) > 0x7f) return encodeUtf8(text).length;
  return text.length;
}

export function writeRequest(out: ByteWriter, request: AppendRequest): void {
  const { kind = KIND.client, writer, seed } = request;
  out.u8(kind).u8(writer.length);
  for (let i = 0; i < writer.length; i++) out.u8(writer.charCodeAt(i));
  writeSource(out.bytes(seed), request);
  writeContent(out, request);
  writeFlags(out, request.events, isStored);
  if (kind === KIND.erasure) writeScope(out, request.scope);
  if (kind !== KIND.retention) return;
  out.flag(request.readAtSize !== undefined);
  if (request.readAtSize !== undefined) out.u64(request.readAtSize);
}

function writeSource(
  out: ByteWriter,
  { kind, key = NO_KEY, gateway, readAtSize, ifAbsent }: AppendRequest,
): void {
  if (gateway) {
    const { range, offset, saltKey, owner } = gateway;
    out.u8(SOURCE.gateway).u64(range).u64(offset).bytes(saltKey).u8(owner.length).bytes(owner);
  } else if (hasSizeInSource(kind) && readAtSize !== undefined) out.u8(SOURCE.readAtSize).u64(readAtSize);
  else out.u8(ifAbsent ? SOURCE.ifAbsent : SOURCE.client).bytes(key);
}

function writeScope(out: ByteWriter, scope: ErasureScope | undefined): void {
  out.flag(scope !== undefined);
  if (!scope) return;
  out.u64(scope.referencedTime).u16(scope.covered.length);
  for (const version of scope.covered) out.u64(version);
}

/** The part of a request that must not change in a retry. The encoding is canonical. */
export function encodeContent(request: AppendRequest): Uint8Array {
  const out = new ByteWriter(2 + request.eventDigests.length + 3);
  writeContent(out, request);
  return out.finish();
}

/** For passing events between threads, where cloning their lists would cost as much as parsing. */
export function encodeEvents(events: Events): Uint8Array {
  const request = { ...events, key: undefined, seed: new Uint8Array(SEED_BYTES), writer: '' };
  const out = new ByteWriter(requestBytes(request));
  writeRequest(out, request);
  for (const event of request.events ?? []) if (event) out.sized(event);
  return out.finish();
}

export function decodeEvents(bytes: Uint8Array): Events {
  const reader = new ByteReader(bytes, (reason) => new QedError('bug', reason));
  const request = readRequest(reader)();
  const { eventDigests, events, labels, tenants } = request;
  if (labels) labelsBytes.set(labels, bytes.length - requestBytes({ ...request, labels: undefined }));
  return { eventDigests, events, labels, tenants };
}

function writeContent(out: ByteWriter, request: AppendRequest): void {
  const { eventDigests, events, tenants = [], labels = [] } = request;
  out.u16(entryCountOf(request)).bytes(eventDigests);
  writeFlags(out, events, isSent);
  const hasTenants = tenants.some(Boolean);
  const hasLabels = labels.some(isFilled);
  out.flag(hasTenants);
  if (hasTenants) writeNames(out, tenants);
  out.flag(hasLabels);
  if (!hasLabels) return;
  const all: string[] = [];
  for (const names of labels) {
    out.u8(names.length);
    for (const name of names) all.push(name);
  }
  writeNames(out, all);
}

function writeFlags(out: ByteWriter, events: AppendRequest['events'], test: typeof isSent): void {
  const isAnySet = events?.some(test) ?? false;
  out.flag(isAnySet);
  if (events && isAnySet) for (const event of events) out.flag(test(event));
}

/** One conversion for all names is much faster than one for each. */
function writeNames(out: ByteWriter, names: readonly (string | undefined)[]): void {
  out.sized(encodeUtf8(names.join('')));
  for (const name of names) out.u16(name?.length ?? 0);
}

/** Returns a function that completes the request, once the reader has reached its payloads. */
export function readRequest(reader: ByteReader): () => AppendRequest {
  const kind = reader.u8() || undefined;
  if (kind && !kindName(kind)) throw upgradeRequired(`event kind ${kind}`);
  const writer = String.fromCharCode(...reader.bytes(reader.u8()));
  const seed = reader.bytes(SEED_BYTES);
  const source = reader.u8();
  if (source > SOURCE.ifAbsent || (source === SOURCE.readAtSize && !hasSizeInSource(kind)))
    reader.fail('unknown source');
  const gateway = source === SOURCE.gateway ? readGateway(reader) : undefined;
  const condition = source === SOURCE.readAtSize ? reader.u64() : undefined;
  const ifAbsent = source === SOURCE.ifAbsent || undefined;
  const keyBytes = source === SOURCE.client || ifAbsent ? reader.bytes(REQUEST_KEY_BYTES) : NO_KEY;
  const key = equalBytes(keyBytes, NO_KEY) ? undefined : keyBytes;
  const count = reader.u16();
  const eventDigests = reader.bytes(count * DIGEST_BYTES);
  const sent = readFlags(reader, count);
  const tenants = reader.flag() ? readNames(reader, count).map((name) => name || undefined) : undefined;
  const labels = reader.flag() ? readLabels(reader, count) : undefined;
  const stored = readFlags(reader, count);
  if (stored?.some((isSet, i) => isSet && !sent?.[i])) reader.fail('a stored payload was not sent');
  const readAtSize = kind === KIND.retention && reader.flag() ? reader.u64() : condition;
  const scope = kind === KIND.erasure && reader.flag() ? readScope(reader) : undefined;
  return () => {
    const events = sent?.map((isSet, i) => (stored?.[i] ? reader.sized() : isSet ? null : undefined));
    return {
      kind,
      writer,
      seed,
      key,
      ifAbsent,
      gateway,
      eventDigests,
      tenants,
      labels,
      events,
      readAtSize,
      scope,
    };
  };
}

function readScope(reader: ByteReader): ErasureScope {
  return { referencedTime: reader.u64(), covered: Array.from({ length: reader.u16() }, () => reader.u64()) };
}

function readGateway(reader: ByteReader): GatewayDelivery {
  const range = reader.u64();
  const offset = reader.u64();
  return { range, offset, saltKey: reader.bytes(DIGEST_BYTES), owner: reader.bytes(reader.u8()) };
}

function readFlags(reader: ByteReader, length: number): readonly boolean[] | undefined {
  if (!reader.flag()) return undefined;
  const flags: boolean[] = [];
  while (flags.length < length) flags.push(reader.flag());
  return flags;
}

function readLabels(reader: ByteReader, events: number): readonly (readonly string[])[] {
  const counts = reader.bytes(events);
  const total = counts.reduce((sum, count) => sum + count, 0);
  const names = readNames(reader, total);
  let at = 0;
  return Array.from(counts, (count) => names.slice(at, (at += count)));
}

function readNames(reader: ByteReader, count: number): readonly string[] {
  const text = decodeUtf8(reader.sized()) ?? reader.fail('names are not UTF-8');
  const names: string[] = [];
  let at = 0;
  while (names.length < count) names.push(text.slice(at, (at += reader.u16())));
  return at === text.length ? names : reader.fail('inconsistent name lengths');
}

/** Why no node would decode this request, if so. Does not hash the payloads. */
export function requestViolation(request: AppendRequest): string | undefined {
  const { key, seed, writer, events, tenants, labels, gateway } = request;
  const count = entryCountOf(request);
  if (!Number.isInteger(count) || count < 1 || count > BATCH_EVENTS_MAX)
    return `a request must have 1 to ${BATCH_EVENTS_MAX} events`;
  if ([events, tenants, labels].some((list) => list && list.length !== count))
    return 'a list does not match the number of events';
  if (seed.length !== SEED_BYTES || (key && key.length !== REQUEST_KEY_BYTES))
    return 'invalid seed or idempotency key';
  if (parseWriter(writer)?.credential !== writer) return 'invalid credential name';
  if (events?.some((event) => event && event.length > EVENT_BYTES_MAX))
    return `a payload exceeds ${EVENT_BYTES_MAX} bytes`;
  if (gateway && (key || !isDelivery(gateway, count))) return 'invalid gateway delivery';
  if (request.kind && !isSystemRequest(request.kind, request)) return 'invalid system event';
  return isConditionValid(request) ? namesViolation(request) : 'invalid precondition';
}

function isConditionValid(request: AppendRequest): boolean {
  const { kind, gateway, ifAbsent, readAtSize } = request;
  if (ifAbsent && kind && !isActivityKind(kind)) return false;
  if (ifAbsent && (gateway || entryCountOf(request) > 1)) return false;
  if (readAtSize === undefined) return true;
  return (kind === KIND.retention || hasSizeInSource(kind)) && isSize(readAtSize);
}

function isDelivery({ range, offset, saltKey, owner }: GatewayDelivery, count: number): boolean {
  const areNumbersValid = [range, offset, offset + count].every(isSize) && range <= RANGE_MAX;
  return areNumbersValid && saltKey.length === DIGEST_BYTES && owner.length <= 0xff;
}

function isSystemRequest(kind: number, { key, gateway, events, tenants, labels }: AppendRequest): boolean {
  if (kindName(kind) === undefined || key || gateway || labels?.some(isFilled)) return false;
  return events?.length === 1 && isStored(events[0]) && (isTenantKind(kind) || tenants?.[0] === undefined);
}

function namesViolation(request: AppendRequest): string | undefined {
  const { tenants, labels = [] } = request;
  if (labelCountOf({ labels }) > REQUEST_LABELS_MAX)
    return `a request has more than ${REQUEST_LABELS_MAX} labels`;
  try {
    if (tenants) for (const name of new Set(tenants)) if (name !== undefined) checkTenantName(name);
    if (!isChecked(request)) for (const names of labels) checkGivenLabels(names);
    return undefined;
  } catch (error) {
    if (error instanceof QedError) return error.message;
    throw error;
  }
}
