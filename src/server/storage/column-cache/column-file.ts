// The format of a column file, which covers a range of versions within one segment.
//
//   file    = u32 length ‖ frame(summary as JSON) ‖ frame(row table) ‖ columns (../columns)
//   table   = flag(compressed) ‖ deadlines ‖ leads ‖ tenant numbers ‖ states ‖ tenant ids
//
// The row table says which versions the columns have, and why they lack the others. With it, a node
// counts unreadable events and expires rows without reading headers, which may be evicted.
import { ByteWriter, viewOf } from '../../../core/base/bytes.ts';
import { concatAll, decodeUtf8, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { TENANT_ID_BYTES } from '../../../core/protocol/tenant.ts';
import type { TimeBounds } from '../columns/time-bounds.ts';
import { frame, isIntact, unframe, type BlockCodec } from '../sealed/codec.ts';
import { type VersionRange } from '../sealed/object.ts';
import { fileName } from '../segments/layout.ts';
import { type SegmentFiles } from '../segments/types.ts';

/** Seeds the summary's checksum, so a file of another format counts as damaged. */
const FORMAT = 2;
const LENGTH_BYTES = 4;
/** A deadline, a lead, a tenant number and a state. */
const ROW_BYTES = 8 + 4 + 2 + 1;

/** An `absent` payload may still arrive, so searches look for it. The later states are final. */
export const STATE = { system: 0, present: 1, absent: 2, notStored: 3, erased: 4, expired: 5 } as const;

/** A row is a version minus the first one of its file. */
export interface RowTable {
  /** Each row's `STATE`. */
  readonly states: Uint8Array;
  /** Each row's position among `tenantIds`. */
  readonly tenants: Uint16Array;
  /** Concatenated. */
  readonly tenantIds: Uint8Array;
  /** The latest expiry among the rows that are deleted together (`deadlineOf`); 0 for never. */
  readonly deadlines: Float64Array;
  /** The milliseconds by which each row's own expiry precedes its deadline. */
  readonly leads: Uint32Array;
}

/** What a file keeps when rows are removed from it. */
export interface Origin extends VersionRange {
  /** Identifies the entries from which it was built. */
  readonly seed: number;
  /** False if the file's segment was still open. A larger file then replaces it. */
  readonly isSealed: boolean;
  /** The size of the payloads and headers from which it was built. */
  readonly sourceBytes: number;
}

export interface Content {
  readonly origin: Origin;
  readonly table: RowTable;
  /** Empty if no row is present, or if only `bounds` remain. */
  readonly columns: Uint8Array;
  /** The event times of columns that were evicted. */
  readonly bounds?: TimeBounds | undefined;
}

interface Summary extends Pick<Content, 'origin' | 'bounds'> {
  /** The event times of its columns, if it has any, in the absence of date rules. */
  readonly detectedBounds?: TimeBounds | undefined;
  /** The number of rows in each `STATE`. */
  readonly counts: readonly number[];
  /** The earliest deadline of a present or absent row; 0 for none. */
  readonly deadline: number;
  readonly tableBytes: number;
  readonly columnsBytes: number;
}

/** Immutable: a change writes a file with another name. */
export interface ColumnFile extends Summary, VersionRange {
  readonly name: string;
  readonly bytes: number;
}

export const columnFileName = (first: number, id: number): string => fileName(first, `-${id}.columns`);

/** Undefined for other kinds of files. */
export function columnFileId(name: string): number | undefined {
  const found = /^\d+-(\d+)\.columns$/.exec(name);
  return found ? Number(found[1]) : undefined;
}

export const mayHavePayload = (state: number | undefined): boolean =>
  state === STATE.present || state === STATE.absent;

export const tenantIdAt = ({ tenantIds }: RowTable, position: number): Uint8Array =>
  tenantIds.subarray(position * TENANT_ID_BYTES, (position + 1) * TENANT_ID_BYTES);

/** The earliest deadline after `time` of a row that may have a payload; 0 for none. */
export function nextDeadline({ states, deadlines }: RowTable, time: number): number {
  let next = Infinity;
  for (let row = 0; row < states.length; row++)
    if (deadlines[row]! > time && mayHavePayload(states[row])) next = Math.min(next, deadlines[row]!);
  return next === Infinity ? 0 : next;
}

export function encodeColumnFile(
  codec: BlockCodec,
  name: string,
  content: Content,
  detectedBounds: TimeBounds | undefined,
) {
  const { origin, table, columns, bounds } = content;
  const parts = [table.deadlines, table.leads, table.tenants, table.states, table.tenantIds];
  const plain = concatAll(parts.map((part) => new Uint8Array(part.buffer, part.byteOffset, part.byteLength)));
  const packed = codec.compress(plain);
  const rows = frame(
    codec,
    new ByteWriter()
      .flag(packed !== plain)
      .bytes(packed)
      .finish(),
    origin.seed,
  );
  const counts = Object.values(STATE).map(() => 0);
  for (const state of table.states) counts[state]! += 1;
  const sizes = { tableBytes: rows.length, columnsBytes: columns.length };
  const summary: Summary = {
    origin,
    bounds,
    detectedBounds,
    counts,
    deadline: nextDeadline(table, 0),
    ...sizes,
  };
  const head = new ByteWriter().sized(frame(codec, encodeUtf8(JSON.stringify(summary)), FORMAT));
  const bytes = concatAll([head.finish(), rows, columns]);
  return { bytes, file: fileOf(name, bytes.length, summary) };
}

function fileOf(name: string, bytes: number, summary: Summary): ColumnFile {
  return { ...summary, name, bytes, first: summary.origin.first, end: summary.origin.end };
}

type Files = BlockCodec & Pick<SegmentFiles, 'read'>;

/** Undefined if the file is incomplete, its summary is damaged, or it has another format. */
export async function readSummary(files: Files, name: string, size: number): Promise<ColumnFile | undefined> {
  const prefix = await files.read(name, 0, LENGTH_BYTES);
  const length = prefix?.length === LENGTH_BYTES ? viewOf(prefix).getUint32(0) : Infinity;
  const head = length < size ? await files.read(name, LENGTH_BYTES, length) : undefined;
  if (!head || !isIntact(files, head, FORMAT)) return undefined;
  const summary = JSON.parse(decodeUtf8(unframe(files, head, FORMAT))!) as Summary;
  const isComplete = size === LENGTH_BYTES + length + summary.tableBytes + summary.columnsBytes;
  return isComplete ? fileOf(name, size, summary) : undefined;
}

/** Reads the row table. Undefined if it is damaged, or the file is gone. */
export async function readTable(files: Files, file: ColumnFile): Promise<RowTable | undefined> {
  const { name, origin, tableBytes, columnsBytes } = file;
  const framed = await files.read(name, file.bytes - columnsBytes - tableBytes, tableBytes);
  if (!framed || !isIntact(files, framed, origin.seed)) return undefined;
  const rows = file.end - file.first;
  const packed = unframe(files, framed, origin.seed).subarray(1);
  // The copy aligns the arrays.
  const { buffer } = new Uint8Array(
    framed[0] ? files.decompress(packed, rows * (ROW_BYTES + TENANT_ID_BYTES)) : packed,
  );
  return {
    deadlines: new Float64Array(buffer, 0, rows),
    leads: new Uint32Array(buffer, 8 * rows, rows),
    tenants: new Uint16Array(buffer, 12 * rows, rows),
    states: new Uint8Array(buffer, 14 * rows, rows),
    tenantIds: new Uint8Array(buffer, ROW_BYTES * rows),
  };
}

/** Where a job finds the columns of a file. */
export interface StoredColumns {
  readonly name: string;
  readonly offset: number;
  readonly length: number;
  readonly seed: number;
}

export function columnsIn({ name, bytes, columnsBytes, origin }: ColumnFile): StoredColumns {
  return { name, offset: bytes - columnsBytes, length: columnsBytes, seed: origin.seed };
}
