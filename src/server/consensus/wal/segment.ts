// WAL format, version 1. Numbers are big-endian, checksums are CRC-32.
//
//   segment   a file named by its number: a header of 128 bytes, then groups. The last segment may
//             end in zeros, which are space reserved for further groups
//   group     the unit of write and fsync: a 24-byte group header (head), then items
//   mark      a group without items
//   item      a record or metadata: hard state, base, reset, or a note (opaque caller data)
//
//   header    magic[16] ‖ log id[16] ‖ u64 number ‖ u64 sequence ‖ u32 chain ‖ 0[4]
//             ‖ base: u64 index ‖ u64 term ‖ last: u64 index ‖ u64 term
//             ‖ hard state: u64 term ‖ u64 vote ‖ u64 commit ‖ 0[12] ‖ u32 checksum
//   head      magic[4] ‖ u32 bytes of the items ‖ u64 sequence ‖ u32 chain ‖ u32 checksum
//   item      u32 checksum ‖ u32 bytes of the payload ‖ u8 type ‖ 0[7] ‖ u64 index ‖ u64 term
//             ‖ payload
//
// Item checksums are chained. Group and segment headers repeat the running value in `chain`, and
// `sequence` counts groups, so dropped, reordered or duplicated data is detected. Group header
// checksums are seeded with the random log id, so a payload cannot imitate one. Checksums detect
// only accidental corruption; tampering is detected by the tree digests.
import { crc32 } from 'node:zlib';
import {
  concat,
  encodeU64,
  encodeUtf8,
  equalBytes,
  readU64,
  writeU64,
} from '../../../core/crypto/encoding.ts';
import { ByteWriter, tryDecode } from '../../../core/base/bytes.ts';
import { type HardState } from './hard-state.ts';

export const LOG_ID_BYTES = 16;
export const HEADER_BYTES = 128;
export const GROUP_HEADER_BYTES = 24;
const ITEM_BYTES = 32;

/** A record's index and term. Index 0 stands for the position before the first record. */
export interface Position {
  readonly index: number;
  readonly term: number;
}

export interface Item {
  /** 0 to 127: caller-defined record types. Higher values: the metadata types below. */
  readonly type: number;
  readonly index: number;
  readonly term: number;
  readonly payload: Uint8Array;
}

export const RECORD_TYPE_MAX = 127;
const HARD_STATE = 240;
/** The records up to this one have been applied elsewhere and may be deleted. */
export const BASE = 241;
/** Deletes all records. The log continues after this position. */
export const RESET = 242;
/** Caller metadata that survives compaction. The latest note wins. */
export const NOTE = 243;

export interface SegmentHeader {
  readonly logId: Uint8Array;
  readonly number: number;
  readonly sequence: number;
  readonly chain: number;
  readonly base: Position;
  readonly last: Position;
  readonly hardState: HardState;
}

const HEADER_MAGIC = concat(encodeUtf8('qed log segment'), Uint8Array.of(1));
const HEADER_CHECKSUM_AT = HEADER_BYTES - 4;

export function formatHeader(header: SegmentHeader): Uint8Array {
  const { logId, number, sequence, chain, base, last, hardState } = header;
  const out = new ByteWriter(HEADER_BYTES).bytes(HEADER_MAGIC).bytes(logId);
  out.u64(number).u64(sequence).u32(chain).u32(0);
  for (const { index, term } of [base, last]) out.u64(index).u64(term);
  out.u64(hardState.term).u64(hardState.vote).u64(hardState.commit);
  out.bytes(new Uint8Array(HEADER_CHECKSUM_AT - out.offset));
  return out.u32(crc32(out.finish())).finish();
}

export function parseHeader(bytes: Uint8Array): SegmentHeader | undefined {
  if (bytes.length < HEADER_BYTES || !equalBytes(bytes.subarray(0, HEADER_MAGIC.length), HEADER_MAGIC))
    return;
  if (crc32(bytes.subarray(0, HEADER_CHECKSUM_AT)) !== readU32(bytes, HEADER_CHECKSUM_AT)) return;
  return tryDecode(bytes.subarray(HEADER_MAGIC.length, HEADER_BYTES), (reader) => {
    const logId = reader.bytes(LOG_ID_BYTES).slice();
    const number = reader.u64();
    const sequence = reader.u64();
    const chain = reader.u32();
    reader.skip(4);
    const base = { index: reader.u64(), term: reader.u64() };
    const last = { index: reader.u64(), term: reader.u64() };
    const hardState = { term: reader.u64(), vote: reader.u64(), commit: reader.u64() };
    reader.rest();
    return { logId, number, sequence, chain, base, last, hardState };
  });
}

/** Binds a group to its WAL and position. */
export interface Stamp {
  /** CRC-32 of the log id. */
  readonly seed: number;
  readonly sequence: number;
  readonly chain: number;
}

export interface FormattedGroup {
  readonly bytes: Uint8Array;
  /** Each item's offset in the group, length and preceding checksum. */
  readonly places: readonly Pick<LocatedItem, 'at' | 'bytes' | 'chain'>[];
  /** The checksum of the last item. */
  readonly chain: number;
}

const HEAD_MAGIC = encodeUtf8('qedG');
const HEAD_CHECKSUM_AT = GROUP_HEADER_BYTES - 4;

export function seedOf(logId: Uint8Array): number {
  return crc32(logId);
}

export function formatGroup(stamp: Stamp, items: readonly Item[]): FormattedGroup {
  const itemBytes = items.reduce((sum, item) => sum + ITEM_BYTES + item.payload.length, 0);
  const bytes = Buffer.alloc(GROUP_HEADER_BYTES + itemBytes);
  bytes.set(HEAD_MAGIC);
  bytes.writeUInt32BE(itemBytes, 4);
  writeU64(bytes, 8, stamp.sequence);
  bytes.writeUInt32BE(stamp.chain, 16);
  bytes.writeUInt32BE(crc32(bytes.subarray(0, HEAD_CHECKSUM_AT), stamp.seed), HEAD_CHECKSUM_AT);
  let chain = stamp.chain;
  let at = GROUP_HEADER_BYTES;
  const places = items.map((item) => {
    const location = { at, bytes: ITEM_BYTES + item.payload.length, chain };
    chain = writeItem(bytes, at, item, chain);
    at += location.bytes;
    return location;
  });
  return { bytes, places, chain };
}

/** A mark proves that the group before it was durable when the mark was written. */
export function formatMark(stamp: Stamp): Uint8Array {
  return formatGroup(stamp, []).bytes;
}

export interface GroupHeader {
  readonly itemBytes: number;
  readonly sequence: number;
  readonly chain: number;
}

export function parseGroupHeader(bytes: Uint8Array, at: number, seed: number): GroupHeader | undefined {
  if (
    at + GROUP_HEADER_BYTES > bytes.length ||
    !equalBytes(bytes.subarray(at, at + HEAD_MAGIC.length), HEAD_MAGIC)
  )
    return;
  const checksum = crc32(bytes.subarray(at, at + HEAD_CHECKSUM_AT), seed);
  const sequence = readU64(bytes, at + 8);
  if (checksum !== readU32(bytes, at + HEAD_CHECKSUM_AT) || sequence === undefined) return;
  return { itemBytes: readU32(bytes, at + 4), sequence, chain: readU32(bytes, at + 16) };
}

/** The offset of the first valid group header at or after `from`. */
export function findGroupHeader(bytes: Uint8Array, from: number, seed: number): number | undefined {
  const searchable = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  for (let at = searchable.indexOf(HEAD_MAGIC, from); at >= 0; at = searchable.indexOf(HEAD_MAGIC, at + 1))
    if (parseGroupHeader(bytes, at, seed)) return at;
  return;
}

export interface LocatedItem extends Item {
  /** Offset in the parsed bytes, and length including the item header. */
  readonly at: number;
  readonly bytes: number;
  /** The running checksum before and after this item. */
  readonly chain: number;
  readonly chainAfter: number;
}

/** All items from `at` to `end`, or undefined if any of them is incomplete or corrupt. */
export function parseItems(
  bytes: Uint8Array,
  at: number,
  end: number,
  chain: number,
): LocatedItem[] | undefined {
  if (end > bytes.length) return;
  const items: LocatedItem[] = [];
  for (let next = at; next < end;) {
    const item = parseItem(bytes, next, end, items.at(-1)?.chainAfter ?? chain);
    if (!item) return;
    items.push(item);
    next += item.bytes;
  }
  return items;
}

export function parseItem(
  bytes: Uint8Array,
  at: number,
  end: number,
  chain: number,
): LocatedItem | undefined {
  if (at + ITEM_BYTES > end) return;
  const payloadAt = at + ITEM_BYTES;
  const payloadEnd = payloadAt + readU32(bytes, at + 4);
  if (payloadEnd > end) return;
  const chainAfter = crc32(bytes.subarray(at + 4, payloadEnd), chain);
  const index = readU64(bytes, at + 16);
  const term = readU64(bytes, at + 24);
  if (chainAfter !== readU32(bytes, at) || index === undefined || term === undefined) return;
  const payload = bytes.subarray(payloadAt, payloadEnd);
  return { type: bytes[at + 8]!, index, term, payload, at, bytes: payloadEnd - at, chain, chainAfter };
}

function writeItem(bytes: Buffer, at: number, item: Item, chain: number): number {
  const end = at + ITEM_BYTES + item.payload.length;
  bytes.writeUInt32BE(item.payload.length, at + 4);
  bytes[at + 8] = item.type;
  writeU64(bytes, at + 16, item.index);
  writeU64(bytes, at + 24, item.term);
  bytes.set(item.payload, at + ITEM_BYTES);
  const chainAfter = crc32(bytes.subarray(at + 4, end), chain);
  bytes.writeUInt32BE(chainAfter, at);
  return chainAfter;
}

export function hardStateItem({ term, vote, commit }: HardState): Item {
  return { type: HARD_STATE, index: commit, term, payload: encodeU64(vote) };
}

/** The hard state in the item, or undefined if it is of another type. */
export function readHardState(item: Item): HardState | undefined {
  if (item.type !== HARD_STATE) return;
  return { term: item.term, vote: readU64(item.payload) ?? 0, commit: item.index };
}

export function positionItem(type: typeof BASE | typeof RESET, { index, term }: Position): Item {
  return { type, index, term, payload: new Uint8Array(0) };
}

export function noteItem(payload: Uint8Array): Item {
  return { type: NOTE, index: 0, term: 0, payload };
}

function readU32(bytes: Uint8Array, at: number): number {
  return new DataView(bytes.buffer, bytes.byteOffset).getUint32(at);
}
