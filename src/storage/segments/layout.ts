// What entry and payload segments share: their Store keys, and the framing of blocks in files.
// A file is a sequence of `body ‖ u32 checksum`. Only the Store records where blocks are.
import { ByteReader, ByteWriter } from '../../base/bytes.ts';
import { QedError } from '../../base/errors.ts';
import { type Write } from '../store.ts';
import { type SegmentFiles } from './types.ts';

const PREFIX = 0x53;

/** A key is 'S', one of these bytes, and u64 numbers. A page is a fixed range of versions. */
export const ROW = {
  /** Empty. Written before the first file. */
  owner: 0,
  /** The number of entries. */
  size: 1,
  /** page → its blocks of entries. */
  entryPage: 2,
  /** page → its blocks of payloads. */
  payloadPage: 3,
  /** file → length and expiry. */
  payloadFile: 4,
  /** file, page → empty, if the file has a block of that page. */
  filePage: 5,
  /** version → version of its erasure. */
  erased: 6,
  /** first version → erased versions that files may still contain. */
  purge: 7,
  /** page → withheld versions. */
  withheld: 8,
} as const;

export const EMPTY: Uint8Array = new Uint8Array(0);
const CHECKSUM_BYTES = 4;

export function keyOf(row: number, ...numbers: readonly number[]): Uint8Array {
  const key = new ByteWriter(2 + 8 * numbers.length).u8(PREFIX).u8(row);
  for (const number of numbers) key.u64(number);
  return key.finish();
}

export const rangeOf = (row: number) => ({ from: keyOf(row), to: keyOf(row + 1) });
export const lastNumberOf = (key: Uint8Array): number => readerOf(key.subarray(-8)).u64();
export const put = (key: Uint8Array, value = EMPTY): Write => ({ type: 'put', key, value });
export const del = (key: Uint8Array): Write => ({ type: 'del', key });
export const readerOf = (bytes: Uint8Array): ByteReader => new ByteReader(bytes, corrupt);

export function corrupt(reason: string): QedError {
  return new QedError('store-corrupt', `the stored segments are corrupt: ${reason}`, {
    hint: 'Do not use this copy. Rebuild it from a peer or an archive.',
  });
}

/** Data that is in the files. Call `commit` once the Store has the rows. */
export interface Written {
  readonly rows: readonly Write[];
  readonly commit: () => void;
}

/** The block's first version seeds the checksum, which detects valid blocks in the wrong place. */
export function frame(files: SegmentFiles, body: Uint8Array, first: number): Uint8Array {
  const checksum = files.checksum(body, first >>> 0);
  return new ByteWriter(body.length + CHECKSUM_BYTES).bytes(body).u32(checksum).finish();
}

/** Undefined if the block is corrupt. */
export function unframe(files: SegmentFiles, block: Uint8Array, first: number): Uint8Array | undefined {
  if (block.length <= CHECKSUM_BYTES) return undefined;
  const body = block.subarray(0, -CHECKSUM_BYTES);
  return readerOf(block.subarray(body.length)).u32() === files.checksum(body, first >>> 0) ? body : undefined;
}

export interface BlockLocation {
  readonly offset: number;
  readonly length: number;
}

export function readBlock(files: SegmentFiles, name: string, at: BlockLocation, first: number): Uint8Array {
  const body = unframe(files, files.readSync(name, at.offset, at.length), first);
  if (!body) throw corrupt(`checksum mismatch in ${name} at offset ${at.offset}`);
  return body;
}

/** Writes ascending versions as runs: (length, gap before the run)*, then 0. */
export function writeVersions(writer: ByteWriter, versions: readonly number[]): ByteWriter {
  for (let from = 0, to = 1; from < versions.length; from = to++) {
    while (versions[to] === versions[to - 1]! + 1) to++;
    writer.varint(to - from).varint(versions[from]! - (from > 0 ? versions[from - 1]! : 0));
  }
  return writer.u8(0);
}

export function readVersions(reader: ByteReader): number[] {
  const versions: number[] = [];
  for (let length = reader.varint(); length > 0; length = reader.varint()) {
    const first = (versions.at(-1) ?? 0) + reader.varint();
    for (let i = 0; i < length; i++) versions.push(first + i);
  }
  return versions;
}

export function groupBy<Item>(items: Iterable<Item>, groupOf: (item: Item) => number): Map<number, Item[]> {
  const groups = new Map<number, Item[]>();
  for (const item of items) {
    const key = groupOf(item);
    const group = groups.get(key);
    if (group) group.push(item);
    else groups.set(key, [item]);
  }
  return groups;
}
