// The events of a page. The readable encoding is a JSON array. The compact one is the base64 of:
//
//   event  = u64(version) ‖ entry[137] ‖ flags[1] ‖ the members that the flags select
//   header = sized    payload = sized    labels = u16(n) ‖ sized × n
//   tenant = sized(name) ‖ key[16]       erasedBy = u64
import { ByteReader, ByteWriter, U64_BYTES } from '../../base/bytes.ts';
import { decodeUtf8, encodeUtf8 } from '../../crypto/encoding.ts';
import { DIGEST_BYTES } from '../../crypto/hash.ts';
import { ENTRY_BYTES } from '../../trees/history/entry.ts';
import { DERIVED_LABELS_MAX } from '../header.ts';
import { LABELS_MAX } from '../labels.ts';
import { isTenantName, TENANT_KEY_BYTES, type TenantKey } from '../tenant.ts';
import { readListedEntry, type ListedEntry } from './listed-entry.ts';
import { malformed, readBase64, readList } from './proof.ts';

export const PAGE_ENCODINGS = ['readable', 'compact'] as const;
export type PageEncoding = (typeof PAGE_ENCODINGS)[number];

const [HEADER, PAYLOAD, LABELS, TENANT, ERASED, ALL_FLAGS] = [1, 2, 4, 8, 16, 31];
const SIZE_BYTES = 4;
/** With every member, but without their contents of variable length. */
const FIXED_BYTES = 2 * U64_BYTES + ENTRY_BYTES + 3 + 3 * SIZE_BYTES + TENANT_KEY_BYTES;

/** An upper bound, before base64. A UTF-16 code unit takes at most three bytes. */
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
  const { header, payload, labels, tenant, erasedBy } = event;
  out.u64(event.version).bytes(event.eventDigest).bytes(event.hyperDigest).u64(event.time);
  out.bytes(event.indexDigest).bytes(event.headerDigest).u8(event.kind).u8(flagsOf(event));
  if (header) out.sized(header);
  if (payload) out.sized(payload);
  if (labels) {
    out.u16(labels.length);
    for (const label of labels) writeName(out, label);
  }
  if (tenant) writeName(out, tenant.name).bytes(tenant.key);
  if (erasedBy !== undefined) out.u64(erasedBy);
}

function flagsOf({ header, payload, labels, tenant, erasedBy }: ListedEntry): number {
  const names = (labels ? LABELS : 0) | (tenant ? TENANT : 0);
  return (header ? HEADER : 0) | (payload ? PAYLOAD : 0) | names | (erasedBy === undefined ? 0 : ERASED);
}

/** `TextEncoder` would cost more than the rest of the event. */
function writeName(out: ByteWriter, name: string): ByteWriter {
  return /^[ -~]*$/.test(name) ? out.u32(name.length).ascii(name) : out.sized(encodeUtf8(name));
}

/** The bytes of compact events are views of one buffer: copy what outlives the page. */
export function readPageEvents(json: unknown, what: string, countMax: number): readonly ListedEntry[] {
  if (typeof json !== 'string') return readList(json, what, countMax).map(readListedEntry);
  const reader = new ByteReader(readBase64(json, what), (reason) =>
    malformed(what, `cannot be decoded: ${reason}`),
  );
  return reader.repeat(() => readEvent(reader), countMax);
}

function readEvent(reader: ByteReader): ListedEntry {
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
    labels: flags & LABELS ? readLabels(reader) : undefined,
    tenant: flags & TENANT ? readTenant(reader) : undefined,
    erasedBy: flags & ERASED ? reader.u64() : undefined,
  };
}

function readLabels(reader: ByteReader): readonly string[] {
  const count = reader.u16();
  if (count > LABELS_MAX + DERIVED_LABELS_MAX) reader.fail('too many labels');
  const labels: string[] = [];
  while (labels.length < count) labels.push(readName(reader));
  return labels;
}

function readTenant(reader: ByteReader): TenantKey {
  const name = readName(reader);
  if (!isTenantName(name)) reader.fail('invalid tenant name');
  return { name, key: new Uint8Array(reader.bytes(TENANT_KEY_BYTES)) };
}

function readName(reader: ByteReader): string {
  return decodeUtf8(reader.sized()) ?? reader.fail('a name is not UTF-8');
}
