// The events of a page. The readable encoding is a JSON array. The compact one is the base64 of:
//
//   event  = u64(version) ‖ entry[137] ‖ flags[1] ‖ the members that the flags select
//   header = sized    payload = sized    labels = u16(n) ‖ sized × n
//   tenant = sized(name) ‖ key[16]       erasedBy = u64
import { ByteReader, ByteWriter, U64_BYTES } from '../../base/bytes.ts';
import { fieldOf, fieldsOf } from '../../base/json.ts';
import {
  concat,
  decodeBase64Prefix,
  decodeJson,
  decodeUtf8,
  encodeUtf8,
  equalBytes,
} from '../../crypto/encoding.ts';
import { DIGEST_BYTES } from '../../crypto/hash.ts';
import { ENTRY_BYTES } from '../../trees/history/entry.ts';
import { DERIVED_LABELS_MAX } from '../header.ts';
import { LABELS_MAX } from '../labels.ts';
import { isTenantName, TENANT_KEY_BYTES, type TenantKey } from '../tenant.ts';
import { readListedEntry, type ListedEntry } from './listed-entry.ts';
import { malformed, readBase64, readList } from './proof.ts';

export const PAGE_ENCODINGS = ['readable', 'compact'] as const;
export type PageEncoding = (typeof PAGE_ENCODINGS)[number];

const HEADER = 1;
const PAYLOAD = 2;
const LABELS = 4;
const TENANT = 8;
const ERASED = 16;
const ALL_FLAGS = 31;
const SIZE_BYTES = 4;
/**
 * The size of a compact event with every optional member, without their variable-length contents.
 */
const FIXED_BYTES = 2 * U64_BYTES + ENTRY_BYTES + 3 + 3 * SIZE_BYTES + TENANT_KEY_BYTES;

/**
 * An upper bound on the size of a compact event, before base64. A UTF-16 code unit takes at most
 * three bytes.
 */
export function compactBytesMax({ header, payload, labels = [], tenant }: ListedEntry): number {
  const rest = FIXED_BYTES + (header?.length ?? 0) + (payload?.length ?? 0) + 3 * (tenant?.name.length ?? 0);
  return labels.reduce((sum, { length }) => sum + SIZE_BYTES + 3 * length, rest);
}

export function encodePageEvents(events: readonly ListedEntry[]): Uint8Array {
  const bytes = new Uint8Array(events.reduce((sum, event) => sum + compactBytesMax(event), 0));
  const out = new ByteWriter(bytes);
  for (const event of events) writeEvent(out, event);
  return bytes.subarray(0, out.offset);
}

function writeEvent(out: ByteWriter, event: ListedEntry): void {
  out.u64(event.version).bytes(event.eventDigest).bytes(event.hyperDigest).u64(event.time);
  writeMembers(out.bytes(event.indexDigest).bytes(event.headerDigest).u8(event.kind), event);
}

type Members = Pick<ListedEntry, 'header' | 'payload' | 'labels' | 'tenant' | 'erasedBy'>;

/** Writes what follows the version and the entry of a compact event. */
export function writeMembers(out: ByteWriter, members: Members): void {
  const { header, payload, labels, tenant, erasedBy } = members;
  out.u8(flagsOf(members));
  if (header) out.sized(header);
  if (payload) out.sized(payload);
  if (labels) {
    out.u16(labels.length);
    for (const label of labels) writeName(out, label);
  }
  if (tenant) writeName(out, tenant.name).bytes(tenant.key);
  if (erasedBy !== undefined) out.u64(erasedBy);
}

function flagsOf({ header, payload, labels, tenant, erasedBy }: Members): number {
  const names = (labels ? LABELS : 0) | (tenant ? TENANT : 0);
  return (header ? HEADER : 0) | (payload ? PAYLOAD : 0) | names | (erasedBy === undefined ? 0 : ERASED);
}

/**
 * Writes a sized string. ASCII bypasses `TextEncoder`, which would cost more than the rest of the
 * event.
 */
export function writeName(out: ByteWriter, name: string): ByteWriter {
  return /^[ -~]*$/.test(name) ? out.u32(name.length).ascii(name) : out.sized(encodeUtf8(name));
}

/**
 * Compact events that are already decoded from base64. They serialize to JSON as the base64 string.
 */
class DecodedPage {
  readonly bytes: Uint8Array;
  readonly #digits: Uint8Array;

  constructor(bytes: Uint8Array, digits: Uint8Array) {
    this.bytes = bytes;
    this.#digits = digits;
  }

  toJSON(): string | undefined {
    return decodeUtf8(this.#digits);
  }
}

const OPENINGS = ['entries', 'events'].map((name) => ({ name, start: encodeUtf8(`{"${name}":"`) }));

/**
 * Like `decodeJson`, but decodes compact events at the start of the body from its bytes. Turning
 * them into a string first would cost more than hashing them: a page takes 1.5 times as long.
 */
export function decodeResponse(body: Uint8Array): unknown {
  const opening = OPENINGS.find(({ start }) => equalBytes(start, body.subarray(0, start.length)));
  if (!opening) return decodeJson(body);
  const { name, start } = opening;
  const digits = body.subarray(start.length);
  const { bytes, read } = decodeBase64Prefix(digits);
  const rest = decodeJson(concat(start, digits.subarray(read)));
  // A proxy may have escaped a character of the base64, so fall back to the JSON parser.
  if (fieldOf(rest, name) !== '') return decodeJson(body);
  return { ...fieldsOf(rest), [name]: new DecodedPage(bytes, digits.subarray(0, read)) };
}

/**
 * Parses the events of a page, in either encoding. The bytes of compact events are views of one
 * buffer: copy any that outlive the page.
 */
export function readPageEvents(json: unknown, what: string, countMax: number): readonly ListedEntry[] {
  if (Array.isArray(json)) return readList(json, what, countMax).map(readListedEntry);
  return decodePageEvents(json instanceof DecodedPage ? json.bytes : readBase64(json, what), what, countMax);
}

export function decodePageEvents(bytes: Uint8Array, what: string, countMax: number): readonly ListedEntry[] {
  const reader = new ByteReader(bytes, (reason) => malformed(what, `cannot be decoded: ${reason}`));
  const readName = createNameReader(reader, bytes);
  return reader.repeat(() => readEvent(reader, readName), countMax);
}

function readEvent(reader: ByteReader, readName: () => string): ListedEntry {
  const version = reader.u64();
  const eventDigest = reader.bytes(DIGEST_BYTES);
  const hyperDigest = reader.bytes(DIGEST_BYTES);
  const time = reader.u64();
  const indexDigest = reader.bytes(DIGEST_BYTES);
  const headerDigest = reader.bytes(DIGEST_BYTES);
  const kind = reader.u8();
  const flags = reader.u8();
  if (flags > ALL_FLAGS || (flags & PAYLOAD && flags & ERASED)) reader.fail('invalid flags');
  return {
    version,
    eventDigest,
    hyperDigest,
    time,
    indexDigest,
    headerDigest,
    kind,
    header: flags & HEADER ? reader.sized() : undefined,
    payload: flags & PAYLOAD ? reader.sized() : undefined,
    labels: flags & LABELS ? readLabels(reader, readName) : undefined,
    tenant: flags & TENANT ? readTenant(reader, readName) : undefined,
    erasedBy: flags & ERASED ? reader.u64() : undefined,
  };
}

function readLabels(reader: ByteReader, readName: () => string): readonly string[] {
  const count = reader.u16();
  if (count > LABELS_MAX + DERIVED_LABELS_MAX) reader.fail('too many labels');
  const labels: string[] = [];
  while (labels.length < count) labels.push(readName());
  return labels;
}

function readTenant(reader: ByteReader, readName: () => string): TenantKey {
  const name = readName();
  if (!isTenantName(name)) reader.fail('invalid tenant name');
  return { name, key: new Uint8Array(reader.bytes(TENANT_KEY_BYTES)) };
}

const NAME_SLOTS = 1024;

/**
 * Returns a reader of names that caches recent ones. Most names repeat within a page, and comparing
 * a name is cheaper than decoding it.
 */
function createNameReader(reader: ByteReader, bytes: Uint8Array): () => string {
  const recent = new Array<string>(NAME_SLOTS).fill('');
  return () => {
    const start = reader.skip(reader.u32());
    const end = reader.offset;
    let slot = 0;
    for (let at = Math.max(start, end - 8); at < end; at++)
      slot = (31 * slot + bytes[at]!) & (NAME_SLOTS - 1);
    if (!isAsciiAt(recent[slot]!, bytes, start, end))
      recent[slot] = decodeUtf8(bytes.subarray(start, end)) ?? reader.fail('a name is not UTF-8');
    return recent[slot]!;
  };
}

function isAsciiAt(text: string, bytes: Uint8Array, start: number, end: number): boolean {
  if (text.length !== end - start) return false;
  for (let at = start; at < end; at++)
    if (bytes[at]! > 0x7f || bytes[at] !== text.charCodeAt(at - start)) return false;
  return true;
}
