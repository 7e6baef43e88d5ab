// A block of payloads before compression: (varint(length) ‖ payload)*, then the names of all events
// as one JSON array of [tenant or "", ...labels]. The Store has the versions.
import { ByteWriter, varintBytes } from '../../base/bytes.ts';
import { decodeUtf8, encodeUtf8 } from '../../crypto/encoding.ts';
import { readerOf } from './layout.ts';
import { type NewPayload, type StoredPayload } from './types.ts';

const BLOCK_BYTES = 16 * 1024;
const PAGE_EVENTS = 512;
const [SECOND_MS, DAY_MS] = [1000, 86_400_000];

export const pageOf = (version: number): number => Math.floor(version / PAGE_EVENTS);

/** Approximate for names outside ASCII. Never 0. */
export function sizeOf({ payload, labels, tenant = '' }: StoredPayload): number {
  return labels.reduce((sum, label) => sum + label.length, 1 + payload.length + tenant.length);
}

/**
 * The end of the period in which the payload expires; 0 for never. Payloads with equal deadlines
 * share files. Periods are powers of two, so that similar lifetimes share them.
 */
export function deadlineOf({ time, expiresAt }: Pick<NewPayload, 'time' | 'expiresAt'>): number {
  let period = SECOND_MS;
  while (2 * period <= Math.min(DAY_MS, (expiresAt - time) / 16)) period *= 2;
  return Math.min(Math.ceil(expiresAt / period) * period, Number.MAX_SAFE_INTEGER);
}

/**
 * Splits ascending rows into blocks, each within one page. A large row gets a block of its own, so
 * that it does not slow down reads of its neighbours.
 */
export function splitIntoBlocks<Row extends StoredPayload>(rows: readonly Row[]): Row[][] {
  const blocks: Row[][] = [];
  let bytes = Infinity;
  for (const row of rows) {
    const size = sizeOf(row);
    if (bytes + size > BLOCK_BYTES || pageOf(row.version) !== pageOf(blocks.at(-1)![0]!.version)) {
      blocks.push([]);
      bytes = 0;
    }
    blocks.at(-1)!.push(row);
    bytes += size;
  }
  return blocks;
}

export function encodePayloads(rows: readonly StoredPayload[]): Uint8Array {
  const names = encodeUtf8(JSON.stringify(rows.map(({ tenant = '', labels }) => [tenant].concat(labels))));
  const writer = new ByteWriter(
    rows.reduce((sum, { payload }) => sum + varintBytes(payload.length) + payload.length, names.length),
  );
  for (const { payload } of rows) writer.varint(payload.length).bytes(payload);
  return writer.bytes(names).finish();
}

/** Decodes one of the versions of a block. */
export type RowOf = (version: number) => StoredPayload;

/** Decodes rows on demand, because a page of a sparse chain needs only one row of each block. */
export function decodePayloads(bytes: Uint8Array, versions: readonly number[], isSparse = true): RowOf {
  const reader = readerOf(bytes);
  const ends: number[] = [];
  const starts = versions.map(() => {
    const start = reader.skip(reader.varint());
    ends.push(bytes.length - reader.remaining);
    return start;
  });
  const namesAt = parseNames(decodeUtf8(reader.rest()) ?? 'null', versions.length, isSparse);
  return (version) => {
    const i = versions.indexOf(version);
    const names = namesAt(i);
    if (!isStrings(names)) return reader.fail(`invalid names of version ${version}`);
    return {
      version,
      payload: bytes.subarray(starts[i], ends[i]),
      labels: names.slice(1),
      tenant: names[0] === '' ? undefined : names[0],
    };
  };
}

function parseNames(json: string, count: number, isSparse: boolean): (index: number) => unknown {
  // The separator cannot overlap itself, so a name that contains it always adds a part.
  const parts = isSparse ? json.slice(2, -2).split('],[') : [];
  if (json.startsWith('[[') && parts.length === count) return (i): unknown => JSON.parse(`[${parts[i]}]`);
  const all: unknown = JSON.parse(json);
  return (i): unknown => (Array.isArray(all) ? all[i] : undefined);
}

function isStrings(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((item) => typeof item === 'string');
}
