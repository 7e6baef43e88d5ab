// The framing of a columns file. docs/design/columns.md describes what the sections hold.
//
//   file    = group* ‖ section(a header without rows)
//   group   = section(header) ‖ section(u32 end of each further section) ‖ section*
//   section = bytes ‖ flag(deflated) ‖ u32 checksum
//
// Each section is read and checked on its own, so that a query pays only for what it uses.
import { constants, crc32, deflateRawSync, inflateRawSync } from 'node:zlib';
import { viewOf } from '../../../core/base/bytes.ts';
import { LANGUAGE_VERSION } from '../../../core/search/wire.ts';
import { aligned, bytesOf } from './numbers.ts';
import { type ColumnsSource } from './question.ts';

/** Raise it whenever the same events would give other bytes. Older files then count as damaged. */
const FORMAT = 4;

/** The sections of a group. Those of its columns follow, and then the shards of its word filter. */
export const SECTION = {
  versions: 0,
  logTimes: 1,
  detectedTimes: 2,
  schemaLinks: 3,
  schemaKeys: 4,
  columnStarts: 5,
} as const;

/** The sections of a column, counted from its first. Each page of its dictionary is one section. */
export const COLUMN_SECTION = { rowGaps: 0, codes: 1, times: 2, pageEnds: 3, firstPage: 4 } as const;

/** What a query needs to know to skip a group. */
export interface GroupSummary {
  readonly rowCount: number;
  /** The version of the first row, and the one after the last row. */
  readonly first: number;
  readonly end: number;
  readonly earliestLogTime: number;
  readonly latestLogTime: number;
  /** The bounds of the event times in the absence of date rules. */
  readonly earliestDetectedTime: number;
  readonly latestDetectedTime: number;
  /** A column whose only value in each row states the detected time, or -1. */
  readonly timeColumn: number;
  /** The code of the shape of the rows whose payload and labels are not in the columns, or -1. */
  readonly opaqueShape: number;
  /** The `tenantTagOf` the tenant of all rows, or `SEVERAL_TENANTS`. */
  readonly tenantTag: number;
}

export const SEVERAL_TENANTS = -1;

/** The first 48 bits of its id. They only rule groups out: the tenant column decides a scope. */
export function tenantTagOf(tenantId: string): number {
  return parseInt(tenantId.slice(0, 12), 16);
}

/** False if no row of the group belongs to the tenant. Undefined stands for any tenant. */
export function mayHaveTenant({ tenantTag }: GroupSummary, tenantId: string | undefined): boolean {
  return tenantId === undefined || tenantTag === SEVERAL_TENANTS || tenantTag === tenantTagOf(tenantId);
}

interface GroupHeader extends GroupSummary {
  readonly sectionCount: number;
  readonly sectionBytes: number;
}

const HEADER_FIELDS = [
  'rowCount',
  'first',
  'end',
  'earliestLogTime',
  'latestLogTime',
  'earliestDetectedTime',
  'latestDetectedTime',
  'timeColumn',
  'opaqueShape',
  'tenantTag',
  'sectionCount',
  'sectionBytes',
] as const satisfies readonly (keyof GroupHeader)[];

const CHECKSUM_BYTES = 4;
const TRAILER_BYTES = 1 + CHECKSUM_BYTES;
const HEADER_BYTES = 8 * HEADER_FIELDS.length + TRAILER_BYTES;
/** Below this, a call of zlib costs more than it saves. */
const DEFLATED_BYTES_MIN = 256;

/** The columns are corrupt, truncated, from other payloads or of another format. Rebuild them. */
export class DamagedColumns extends Error {}

export interface Section {
  readonly bytes: Uint8Array;
  readonly isDeflated: boolean;
}

export interface EncodedGroup {
  readonly summary: GroupSummary;
  readonly sections: readonly Section[];
}

export interface StoredGroup {
  readonly header: GroupHeader;
  /** Reads, checks and inflates a section. Throws `DamagedColumns`. */
  readonly section: (index: number) => Uint8Array;
}

export function plainSection(bytes: Uint8Array = new Uint8Array(0)): Section {
  return { bytes, isDeflated: false };
}

/** Stays plain unless it shrinks to `ratioMax`. Deflated, it starts with its plain length. */
export function deflatedSection(plain: Uint8Array, ratioMax = 1): Section {
  if (plain.length < DEFLATED_BYTES_MIN) return plainSection(plain);
  const bytes = Buffer.concat([new Uint8Array(4), deflateRawSync(plain, { level: 1 })]);
  bytes.writeUInt32BE(plain.length);
  return bytes.length < ratioMax * plain.length ? { bytes, isDeflated: true } : plainSection(plain);
}

export function sizeOfSections(sections: readonly Section[]): number {
  return sections.reduce((sum, { bytes }) => sum + bytes.length + TRAILER_BYTES, 0);
}

/** Binds a section to its payloads, its position, the format and the meaning of queries. */
function checksumOf(bytes: Uint8Array, seed: number, offset: number): number {
  return crc32(bytes, (seed + offset + (FORMAT << 24) + (LANGUAGE_VERSION << 16)) >>> 0);
}

function headerSection(header: Partial<GroupHeader>): Section {
  return plainSection(bytesOf(Float64Array.from(HEADER_FIELDS, (name) => header[name] ?? 0)));
}

export function encodeFile(seed: number, groups: readonly EncodedGroup[]): Uint8Array {
  const all = groups.flatMap(({ summary, sections }) => {
    let sectionBytes = 0;
    const ends = Uint32Array.from(sections, ({ bytes }) => (sectionBytes += bytes.length + TRAILER_BYTES));
    const header = headerSection({ ...summary, sectionCount: sections.length, sectionBytes });
    return [header, plainSection(bytesOf(ends)), ...sections];
  });
  all.push(headerSection({ rowCount: 0 }));

  const file = new Uint8Array(sizeOfSections(all));
  const view = viewOf(file);
  let offset = 0;
  for (const { bytes, isDeflated } of all) {
    const flagAt = offset + bytes.length;
    file.set(bytes, offset);
    file[flagAt] = Number(isDeflated);
    view.setUint32(flagAt + 1, checksumOf(file.subarray(offset, flagAt + 1), seed, offset));
    offset = flagAt + TRAILER_BYTES;
  }
  return file;
}

function readSection({ seed, read }: ColumnsSource, offset: number, length: number): Uint8Array {
  const bytes = read(offset, length);
  if (bytes.length !== length) throw new DamagedColumns(`the section at byte ${offset} is truncated`);
  const view = viewOf(bytes);
  const flagAt = length - TRAILER_BYTES;
  if (view.getUint32(flagAt + 1) !== checksumOf(bytes.subarray(0, flagAt + 1), seed, offset))
    throw new DamagedColumns(`the section at byte ${offset} has a wrong checksum`);
  if (bytes[flagAt] === 0) return bytes.subarray(0, flagAt);
  return inflateRawSync(bytes.subarray(4, flagAt), { chunkSize: view.getUint32(0) + constants.Z_MIN_CHUNK });
}

function readHeader(source: ColumnsSource, offset: number): GroupHeader {
  const { buffer, byteOffset } = aligned(readSection(source, offset, HEADER_BYTES));
  const values = new Float64Array(buffer, byteOffset, HEADER_FIELDS.length);
  const header = {} as Record<(typeof HEADER_FIELDS)[number], number>;
  HEADER_FIELDS.forEach((name, i) => (header[name] = values[i]!));
  return header;
}

/** Reads only the headers of the groups, whose versions may interleave. Throws `DamagedColumns`. */
export function readGroups(source: ColumnsSource): StoredGroup[] {
  const groups: StoredGroup[] = [];
  for (let offset = 0; ;) {
    const header = readHeader(source, offset);
    if (header.rowCount === 0) return groups;
    const endsAt = offset + HEADER_BYTES;
    const sectionsAt = endsAt + 4 * header.sectionCount + TRAILER_BYTES;
    let ends: Uint32Array | undefined;
    const section = (index: number) => {
      if (!ends) {
        const { buffer, byteOffset } = aligned(readSection(source, endsAt, sectionsAt - endsAt));
        ends = new Uint32Array(buffer, byteOffset, header.sectionCount);
      }
      const start = index === 0 ? 0 : ends[index - 1]!;
      return readSection(source, sectionsAt + start, ends[index]! - start);
    };
    groups.push({ header, section });
    offset = sectionsAt + header.sectionBytes;
  }
}

/** Throws `DamagedColumns` for a truncated or outdated file. Other damage shows when it is read. */
export function checkColumns(source: ColumnsSource): void {
  readGroups(source);
}

export function sourceOf(seed: number, bytes: Uint8Array): ColumnsSource {
  return { seed, read: (offset, length) => bytes.subarray(offset, offset + length) };
}
