// The encodings of the responses to catch-up calls (../peer-api.ts). Numbers are big-endian.
// `sized` bytes are u32 length ‖ bytes.
//
//   head/<index>          the state once record <index> is applied:
//                         u64 cluster version ‖ u64 archive floor ‖ u64 position
//                         ‖ u64 number of records
//                         ‖ u64 first row and u64 end of the idempotency table
//                         ‖ u64 index of the last record that appended entries
//                         ‖ sized JSON of the signed snapshot, empty if the log is
//                         ‖ the table of records, 64 bytes each
//   requests/<from>/<to>  one page of the idempotency table, starting at row <from>:
//                         sized row, for each
//   entries/<from>/<to>   the entries of versions from … to - 1, 137 bytes each
//   headers/<from>/<to>   a chunk (archive/chunks.ts) with a prefix of these versions
//   events/<from>/<to>    the stored payloads of these versions:
//                         u64 version at which the next page starts
//                         ‖ for each: u64 version ‖ the payload as in a chunk
//   proof/<start>/<end>   the consistency proof between two sizes: 32 bytes for each hash
import { RECORD_ROW_BYTES } from '../../state/applied-records.ts';
import { REQUEST_ROW_BYTES_MAX } from '../../state/idempotency.ts';
import { U64_BYTES } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import { EVENT_BYTES_MAX } from '../../../core/protocol/limits.ts';
import { tryDecode, type ByteReader, ByteWriter } from '../../../core/base/bytes.ts';
import { type HeaderItem } from '../../replay/log-source.ts';
import { type StoredPayload } from '../../storage/segments/types.ts';
import { decodeChunk, encodeChunk, HEADERS, PAYLOADS } from '../../archive/chunks.ts';

export const LENGTH_BYTES = 4;
/** At least IMPORT_ENTRIES, which a catch-up requests at once. */
export const ENTRIES_MAX = 65_536;

const HEAD_JSON_BYTES_MAX = 64 * 1024;
/** Page size for the idempotency table. The last row may exceed it. */
export const ROWS_BYTES = 2 * 1024 * 1024;
export const ROWS_BYTES_MAX = ROWS_BYTES + LENGTH_BYTES + REQUEST_ROW_BYTES_MAX;
/** Page size for headers and payloads. The last item may exceed it. */
export const PAGE_BYTES = 2 * 1024 * 1024;
/** Allows for length prefixes, and for label rules that each repeat a whole payload. */
export const PAGE_BYTES_MAX = 4 * PAGE_BYTES + 16 * EVENT_BYTES_MAX;
export const PROOF_BYTES_MAX = 128 * DIGEST_BYTES;

export interface HeadResponse {
  readonly clusterVersion: number;
  readonly archiveFloor: number;
  readonly position: number;
  readonly count: number;
  /** The idempotency table spans rows `rowsFrom` to `rowsTo` - 1. */
  readonly rowsFrom: number;
  readonly rowsTo: number;
  readonly lastIndex: number;
  /** The signed snapshot as JSON. Empty while the log is empty. */
  readonly json: Uint8Array;
  readonly records: Uint8Array;
}

export function headBytesMax(recordWindow: number): number {
  return 7 * U64_BYTES + LENGTH_BYTES + HEAD_JSON_BYTES_MAX + recordWindow * RECORD_ROW_BYTES;
}

export function encodeHead(head: HeadResponse): Uint8Array {
  const out = new ByteWriter().u64(head.clusterVersion).u64(head.archiveFloor);
  out.u64(head.position).u64(head.count).u64(head.rowsFrom).u64(head.rowsTo).u64(head.lastIndex);
  return out.sized(head.json).bytes(head.records).finish();
}

export function decodeHead(bytes: Uint8Array): HeadResponse | undefined {
  const head = tryDecode(bytes, (reader) => ({
    clusterVersion: reader.u64(),
    archiveFloor: reader.u64(),
    position: reader.u64(),
    count: reader.u64(),
    rowsFrom: reader.u64(),
    rowsTo: reader.u64(),
    lastIndex: reader.u64(),
    json: reader.sized(),
    records: reader.rest(),
  }));
  return head && head.rowsFrom <= head.rowsTo && head.lastIndex <= head.position ? head : undefined;
}

export const encodeHeaderPage = (items: readonly HeaderItem[]) => encodeChunk(HEADERS, items);

export const decodeHeaderPage = (bytes: Uint8Array) => decodeChunk(HEADERS, bytes, Infinity);

/** A page of payloads and the version at which the next page starts. */
export interface PayloadPage {
  readonly next: number;
  readonly rows: readonly StoredPayload[];
}

export function encodePayloadPage({ next, rows }: PayloadPage): Uint8Array {
  const out = new ByteWriter().u64(next);
  for (const row of rows) PAYLOADS.write(out.u64(row.version), row);
  return out.finish();
}

export function decodePayloadPage(bytes: Uint8Array): PayloadPage | undefined {
  return tryDecode(bytes, (reader) => ({
    next: reader.u64(),
    rows: reader.repeat(() => readPayload(reader)),
  }));
}

function readPayload(reader: ByteReader): StoredPayload {
  const version = reader.u64();
  const item = PAYLOADS.read(reader);
  return item && 'payload' in item ? { ...item, version } : reader.fail('not a payload');
}

export function encodeRows(rows: readonly Uint8Array[]): Uint8Array {
  return rows.reduce((out, row) => out.sized(row), new ByteWriter()).finish();
}

export function decodeRows(bytes: Uint8Array): Uint8Array[] | undefined {
  return tryDecode(bytes, (reader) => reader.repeat(() => reader.sized().slice()));
}

export function decodeProof(bytes: Uint8Array): Uint8Array[] {
  const count = Math.ceil(bytes.length / DIGEST_BYTES);
  return Array.from({ length: count }, (_, at) => bytes.subarray(at * DIGEST_BYTES, (at + 1) * DIGEST_BYTES));
}
