// A receipt proves an append to its writer. It carries only what the writer cannot compute; the
// writer rebuilds every header and entry from its own request (receipt-verify.ts).
//
// `headers` has, per event, with v() a minimal LEB128 number:
//   stored[1] ‖ v(expiresAt - time, or 0) ‖ link ‖ link per given label
//   ‖ n[1] ‖ (labelDigest[16] ‖ link) × n
//   link = v(position) ‖ v(version - previous), the latter only if position > 0
import { ByteWriter, isSize, getU64, viewOf, type ByteReader } from '../../base/bytes.ts';
import { encodeBase64, encodeHex } from '../../crypto/encoding.ts';
import {
  HEADER_EXPIRES_AT,
  HEADER_STORED_AT,
  HEADER_WRITER_AT,
  isWellFormed,
  compactLink,
  type Header,
  type LabelLink,
  type Link,
} from '../header.ts';
import { LABEL_DIGEST_BYTES } from '../labels.ts';
import { SEED_BYTES } from '../salt.ts';
import { parseWriter } from '../writer-identity.ts';
import {
  malformed,
  readBase64,
  readDigest,
  readNumber,
  hex,
  historyProof,
  nullable,
  object,
  type Json,
} from './proof.ts';

export function formatReceipt(receipt: Receipt): Json<Receipt> {
  return {
    version: receipt.version,
    seed: receipt.seed && encodeHex(receipt.seed),
    writer: receipt.writer,
    time: receipt.time,
    hyperDigest: encodeHex(receipt.hyperDigest),
    indexDigest: encodeHex(receipt.indexDigest),
    headers: encodeBase64(receipt.headers),
    history: receipt.history.map(encodeHex),
  };
}

export const readReceipt: (json: unknown) => Receipt = object('receipt', {
  version: readNumber,
  seed: nullable(hex(SEED_BYTES)),
  writer: readWriter,
  time: readNumber,
  hyperDigest: readDigest,
  indexDigest: readDigest,
  headers: readBase64,
  history: historyProof(2),
});

/** A parsed receipt: well-formed, but not verified. */
export interface Receipt {
  /** The version of the first event. */
  readonly version: number;
  /** The value from which the salts of the events are derived. Null for gateways. */
  readonly seed: Uint8Array | null;
  readonly writer: string;
  readonly time: number;
  readonly hyperDigest: Uint8Array;
  readonly indexDigest: Uint8Array;
  /** The parts of the headers that the writer cannot compute, from `encodeReceiptHeaders`. */
  readonly headers: Uint8Array;
  /** A joint inclusion proof for all events of the receipt: see `checkInclusions`. */
  readonly history: readonly Uint8Array[];
}

function readWriter(json: unknown, what: string): string {
  if (typeof json === 'string' && parseWriter(json)) return json;
  throw malformed(what, 'is not a valid writer');
}

/** Compacts the concatenated, encoded headers of consecutive events of one batch. */
export function encodeReceiptHeaders(headers: Uint8Array, versionFirst: number, time: number): Uint8Array {
  const out = new ByteWriter(headers.length >>> 3);
  const view = viewOf(headers);
  for (let at = 0, version = versionFirst; at < headers.length; version++) {
    const expiresAt = getU64(view, at + HEADER_EXPIRES_AT);
    out.u8(headers[at + HEADER_STORED_AT]!);
    out.varint(expiresAt && expiresAt - time);
    at += HEADER_WRITER_AT + 1 + headers[at + HEADER_WRITER_AT]!;
    at = compactLink(out, view, at, version);
    for (let left = headers[at++]!; left > 0; left--)
      at = compactLink(out, view, at + LABEL_DIGEST_BYTES, version);
    out.u8(headers[at]!);
    for (let left = headers[at++]!; left > 0; left--) {
      out.words(view, at, LABEL_DIGEST_BYTES);
      at = compactLink(out, view, at + LABEL_DIGEST_BYTES, version);
    }
  }
  return out.finish();
}

/** The parts of a header that come from the request or are shared by the whole receipt. */
interface KnownFields extends Pick<Header, 'salt' | 'tenantId' | 'writer'> {
  readonly version: number;
  readonly time: number;
  readonly labelDigests: readonly Uint8Array[];
}

export function readReceiptHeader(
  reader: ByteReader,
  { salt, tenantId, writer, version, time, labelDigests }: KnownFields,
): Header {
  const readLabel = (labelDigest: Uint8Array): LabelLink => {
    const { position, previous } = readLink(reader, version);
    return { labelDigest, position, previous };
  };
  const stored = reader.flag();
  const lifetime = reader.varint();
  const link = readLink(reader, version);
  const given = labelDigests.map(readLabel);
  const derived: LabelLink[] = [];
  for (let left = reader.u8(); left > 0; left--) derived.push(readLabel(reader.bytes(LABEL_DIGEST_BYTES)));
  const header = {
    salt,
    tenantId,
    stored,
    expiresAt: lifetime && time + lifetime,
    writer,
    link,
    given,
    derived,
  };
  return isSize(header.expiresAt) && isWellFormed(header) ? header : reader.fail('invalid labels or expiry');
}

function readLink(reader: ByteReader, version: number): Link {
  const position = reader.varint();
  if (position === 0) return { position, previous: 0 };
  const distance = reader.varint();
  if (distance === 0 || distance > version || position > version) reader.fail('invalid link');
  return { position, previous: version - distance };
}
