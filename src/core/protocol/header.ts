// A header holds everything about an event that is not public. Its entry commits to its digest.
//
//   header = "qed header v2" ‖ 0x00 ‖ salt[32] ‖ tenantId[16] ‖ stored[1] ‖ u64(expiresAt)
//            ‖ length[1] ‖ writer ‖ link ‖ labels(given) ‖ labels(derived)
//   labels = n[1] ‖ (labelDigest[16] ‖ link) × n
//   link   = u64(position) ‖ u64(previous)
import {
  getU64,
  readU64,
  tryDecode,
  U64_BYTES,
  writeU64,
  type ByteReader,
  type ByteWriter,
  hasAt,
} from '../base/bytes.ts';
import { assert } from '../base/errors.ts';
import { encodeUtf8, equalBytes } from '../crypto/encoding.ts';
import { isTenantKind, KIND } from './entry-kinds.ts';
import { areDistinctLabels, LABEL_DIGEST_BYTES, LABELS_MAX, NO_LABEL, type ChainId } from './labels.ts';
import { SALT_BYTES } from './salt.ts';
import { isDefaultTenant, TENANT_ID_BYTES } from './tenant.ts';
import { parseWriter } from './writer-identity.ts';

export const HEADER_TAG = encodeUtf8('qed header v2\0');
export const HEADER_SALT_AT = HEADER_TAG.length;
export const HEADER_TENANT_AT = HEADER_SALT_AT + SALT_BYTES;
export const HEADER_STORED_AT = HEADER_TENANT_AT + TENANT_ID_BYTES;
export const HEADER_EXPIRES_AT = HEADER_STORED_AT + 1;
/** The offset of the writer's length byte. */
export const HEADER_WRITER_AT = HEADER_EXPIRES_AT + U64_BYTES;
export const LINK_BYTES = 2 * U64_BYTES;
/** Maximum derived labels per event: 15 rules with 16 labels each, and the gateway label. */
export const DERIVED_LABELS_MAX = 241;

export const LABEL_LINK_BYTES = LABEL_DIGEST_BYTES + LINK_BYTES;
/** The size of a header without its writer and labels. */
export const HEADER_FIXED_BYTES = HEADER_WRITER_AT + 1 + LINK_BYTES + 2;
export const HEADER_BYTES_MAX =
  HEADER_FIXED_BYTES + 255 + (LABELS_MAX + DERIVED_LABELS_MAX) * LABEL_LINK_BYTES;

/** An event's place in a chain. Both fields are 0 for the first event of a chain. */
export interface Link {
  /** The number of earlier events in the chain. */
  readonly position: number;
  /** The version of the preceding event in the chain. */
  readonly previous: number;
}

export interface LabelLink extends Link {
  readonly labelDigest: Uint8Array;
}

export interface Header {
  readonly salt: Uint8Array;
  readonly tenantId: Uint8Array;
  /** Whether the log received the payload and must serve it to readers. */
  readonly stored: boolean;
  /** When the payload expires, after which the log need not serve it. 0 means never. */
  readonly expiresAt: number;
  readonly writer: string;
  /** The event's place in the chain of all events of its kind and tenant. */
  readonly link: Link;
  readonly given: readonly LabelLink[];
  readonly derived: readonly LabelLink[];
}

function headerLength({ writer, given, derived }: Header): number {
  return HEADER_FIXED_BYTES + writer.length + (given.length + derived.length) * LABEL_LINK_BYTES;
}

export function encodeHeader(header: Header): Uint8Array {
  const bytes = new Uint8Array(headerLength(header));
  writeHeader(bytes, 0, header);
  return bytes;
}

/** Encodes the header at offset `start`, without validating it. Returns the offset after it. */
export function writeHeader(out: Uint8Array, start: number, header: Header): number {
  const { writer } = header;
  assert(start + headerLength(header) <= out.length, 'the header does not fit its buffer');
  out.set(HEADER_TAG, start);
  out.set(header.salt, start + HEADER_SALT_AT);
  out.set(header.tenantId, start + HEADER_TENANT_AT);
  out[start + HEADER_STORED_AT] = header.stored ? 1 : 0;
  writeU64(out, start + HEADER_EXPIRES_AT, header.expiresAt);
  let at = start + HEADER_WRITER_AT;
  out[at++] = writer.length;
  for (let i = 0; i < writer.length; i++) out[at++] = writer.charCodeAt(i);
  at = writeLink(out, at, header.link);
  at = writeLabels(out, at, header.given);
  return writeLabels(out, at, header.derived);
}

function writeLink(out: Uint8Array, at: number, { position, previous }: Link): number {
  writeU64(out, at, position);
  writeU64(out, at + U64_BYTES, previous);
  return at + LINK_BYTES;
}

function writeLabels(out: Uint8Array, start: number, labels: readonly LabelLink[]): number {
  out[start] = labels.length;
  let at = start + 1;
  for (const label of labels) {
    out.set(label.labelDigest, at);
    at = writeLink(out, at + LABEL_DIGEST_BYTES, label);
  }
  return at;
}

/**
 * Writes the link at offset `at` in the compact form of receipts and segments. Returns the offset
 * after it.
 */
export function compactLink(out: ByteWriter, headers: DataView, at: number, version: number): number {
  const position = getU64(headers, at);
  out.varint(position);
  if (position > 0) out.varint(version - getU64(headers, at + U64_BYTES));
  return at + LINK_BYTES;
}

/**
 * Decodes a header, or returns undefined if it is malformed. Byte fields are views of the input.
 */
export function decodeHeader(bytes: Uint8Array): Header | undefined {
  return hasAt(bytes, 0, HEADER_TAG) ? tryDecode(bytes, readHeader) : undefined;
}

/**
 * True if the header's length matches its writer and label counts. Much cheaper than decoding it.
 */
export function hasHeaderLength(bytes: Uint8Array): boolean {
  let at = HEADER_WRITER_AT + 1 + (bytes[HEADER_WRITER_AT] ?? 0) + LINK_BYTES;
  for (let list = 0; list < 2; list++) at += 1 + (bytes[at] ?? 0) * LABEL_LINK_BYTES;
  return at === bytes.length;
}

function readHeader(reader: ByteReader): Header {
  reader.skip(HEADER_TAG.length);
  const header = {
    salt: reader.bytes(SALT_BYTES),
    tenantId: reader.bytes(TENANT_ID_BYTES),
    stored: reader.flag(),
    expiresAt: reader.u64(),
    writer: readWriter(reader),
    link: readLink(reader),
    given: readLabels(reader),
    derived: readLabels(reader),
  };
  return isWellFormed(header) ? header : reader.fail('invalid labels or expiry');
}

/** Checks the constraints on labels and expiry. */
export function isWellFormed({ stored, expiresAt, given, derived }: Header): boolean {
  if (given.length > LABELS_MAX || derived.length > DERIVED_LABELS_MAX) return false;
  return (
    (stored || expiresAt === 0) &&
    areDistinctLabels(labelLinksOf({ given, derived }).map((label) => label.labelDigest))
  );
}

/**
 * The last writer that was decoded, cached because consecutive events mostly have the same writer.
 */
let lastWriter = { bytes: new Uint8Array(0), text: '' };

function readWriter(reader: ByteReader): string {
  const bytes = reader.bytes(reader.u8());
  if (equalBytes(bytes, lastWriter.bytes)) return lastWriter.text;
  const text = String.fromCharCode(...bytes);
  if (!parseWriter(text)) reader.fail('invalid writer');
  lastWriter = { bytes: new Uint8Array(bytes), text };
  return text;
}

function readLink(reader: ByteReader): Link {
  const link = { position: reader.u64(), previous: reader.u64() };
  return link.position > 0 || link.previous === 0 ? link : reader.fail('a first link has a predecessor');
}

function readLabels(reader: ByteReader): LabelLink[] {
  const labels: LabelLink[] = [];
  for (let left = reader.u8(); left > 0; left--) {
    const labelDigest = reader.bytes(LABEL_DIGEST_BYTES);
    const { position, previous } = readLink(reader);
    labels.push({ labelDigest, position, previous });
  }
  return labels;
}

/**
 * True if the header is valid for an event of this kind. A system event is stored for ever, has no
 * labels, and has a tenant only if its kind allows it.
 */
export function fitsKind({ stored, expiresAt, given, derived, tenantId }: Header, kind: number): boolean {
  if (kind === KIND.client) return true;
  return (
    stored &&
    expiresAt === 0 &&
    given.length + derived.length === 0 &&
    (isTenantKind(kind) || isDefaultTenant(tenantId))
  );
}

export function labelLinksOf({ given, derived }: Pick<Header, 'given' | 'derived'>): readonly LabelLink[] {
  if (given.length === 0) return derived;
  return derived.length === 0 ? given : [...given, ...derived];
}

/** All links in header order. The first link has the digest `NO_LABEL`. */
export function linksOf({ link, given, derived }: Header): readonly LabelLink[] {
  return [{ labelDigest: NO_LABEL, position: link.position, previous: link.previous }, ...given, ...derived];
}

/** Like `linkIn`, for the encoded header of an event of the chain's kind. Does not validate it. */
export function findLink(header: Uint8Array, { tenantId, labelDigest }: ChainId): Link | undefined {
  if (!hasAt(header, HEADER_TENANT_AT, tenantId)) return undefined;
  let at = HEADER_WRITER_AT + 1 + header[HEADER_WRITER_AT]!;
  if (equalBytes(labelDigest, NO_LABEL)) return linkAt(header, at);
  at += LINK_BYTES;
  for (let list = 0; list < 2; list++)
    for (let left = header[at++] ?? 0; left > 0; left--, at += LABEL_LINK_BYTES)
      if (hasAt(header, at, labelDigest)) return linkAt(header, at + LABEL_DIGEST_BYTES);
  return undefined;
}

function linkAt(header: Uint8Array, at: number): Link | undefined {
  const position = readU64(header, at);
  const previous = readU64(header, at + U64_BYTES);
  return position === undefined || previous === undefined ? undefined : { position, previous };
}

/** The link of an event of this kind in the chain, or undefined if it is not a member. */
export function linkIn(header: Header, kind: number, chain: ChainId): Link | undefined {
  if (kind !== chain.kind || !equalBytes(header.tenantId, chain.tenantId)) return undefined;
  if (equalBytes(chain.labelDigest, NO_LABEL)) return header.link;
  return labelLinksOf(header).find(({ labelDigest }) => equalBytes(labelDigest, chain.labelDigest));
}
