// Private data is served in chunks, grouped like entries into bundles of 256 versions:
//
//   private/headers/<N>/<slot>     headers and system payloads of bundle N, from <slot> on
//   private/payloads/<N>/<slot>    client payloads with their names, or tombstones
//
// A chunk may start at any slot, and may end before its bundle does.
import { ByteWriter, tryDecode, type ByteReader } from '../../core/base/bytes.ts';
import { decodeUtf8, encodeUtf8, equalBytes } from '../../core/crypto/encoding.ts';
import { type HeaderItem, type PayloadItem } from '../replay/log-source.ts';
import { TILE_WIDTH } from '../../core/trees/history/position.ts';
import { formatTilePath, parseTilePath } from '../../core/trees/history/tlog-tiles.ts';
import { writeName } from '../../core/protocol/proofs/page-events.ts';

export const PRIVATE = 'private';
/** The size of a served chunk. The last item may exceed it. */
export const CHUNK_BYTES = 1024 * 1024;

export interface ChunkType<Item> {
  readonly name: string;
  /** An estimate of the encoded size. */
  readonly bytesOf: (item: Item) => number;
  readonly write: (out: ByteWriter, item: Item) => void;
  readonly read: (reader: ByteReader) => Item;
}

export const HEADERS: ChunkType<HeaderItem> = {
  name: 'headers',
  bytesOf: ({ header }) => header.length + 8,
  write(out, { header, payload }) {
    out.sized(header).flag(payload !== undefined);
    if (payload) out.sized(payload);
  },
  read: (reader) => ({
    header: reader.sized(),
    payload: reader.flag() ? Uint8Array.from(reader.sized()) : undefined,
  }),
};

const ABSENT = 0;
const PRESENT = 1;
const ERASED = 2;

export const PAYLOADS: ChunkType<PayloadItem> = {
  name: 'payloads',
  bytesOf: (item) => (item && 'payload' in item ? item.payload.length + 48 * item.labels.length : 0) + 16,
  write(out, item) {
    if (item === undefined) out.u8(ABSENT);
    else if ('erasedBy' in item) out.u8(ERASED).u64(item.erasedBy);
    else {
      out.u8(PRESENT).sized(item.payload).varint(item.labels.length);
      for (const name of item.labels) writeName(out, name);
      writeName(out, item.tenant ?? '');
    }
  },
  read(reader) {
    const kind = reader.oneOf([ABSENT, PRESENT, ERASED]);
    if (kind !== PRESENT) return kind === ERASED ? { erasedBy: reader.u64() } : undefined;
    const name = (): string => decodeUtf8(reader.sized()) ?? reader.fail('a name is not UTF-8');
    const payload = reader.sized();
    const labels: string[] = [];
    for (let left = reader.varint(); left > 0; left--) labels.push(name());
    return { payload, labels, tenant: name() || undefined };
  },
};

const tagOf = (name: string): Uint8Array => encodeUtf8(`qed ${name} v2\n`);

/** Stops after the item with which the chunk reaches `bytesMax`. */
export function encodeChunk<Item>(
  type: ChunkType<Item>,
  items: readonly Item[],
  bytesMax = Infinity,
): Uint8Array {
  const estimate = items.reduce((sum, item) => sum + type.bytesOf(item), 64);
  const out = new ByteWriter(Math.min(estimate, bytesMax)).bytes(tagOf(type.name));
  for (const item of items) if (out.offset < bytesMax) type.write(out, item);
  return out.finish();
}

/** Returns undefined for malformed input. */
export function decodeChunk<Item>(
  type: ChunkType<Item>,
  bytes: Uint8Array,
  countMax = TILE_WIDTH,
): readonly Item[] | undefined {
  const tag = tagOf(type.name);
  return tryDecode(bytes, (reader) => {
    if (!equalBytes(reader.bytes(tag.length), tag) || reader.remaining === 0) reader.fail('not a chunk');
    return reader.repeat(() => type.read(reader), countMax);
  });
}

export const bundleStart = (version: number): number => version - (version % TILE_WIDTH);
export const bundleEnd = (version: number): number => bundleStart(version) + TILE_WIDTH;

/** `private/headers/x001/234/17`. */
export function chunkPath<Item>({ name }: ChunkType<Item>, version: number): string {
  const bundle = formatTilePath({ level: 0, index: Math.floor(version / TILE_WIDTH), width: TILE_WIDTH });
  return `${bundle.replace('tile/0', `${PRIVATE}/${name}`)}/${version % TILE_WIDTH}`;
}

/** The first version of a chunk. Undefined unless the path is canonical. */
export function parseChunkPath<Item>(type: ChunkType<Item>, path: string): number | undefined {
  const [, bundle = '', slot] = /^\w+\/\w+\/(.+)\/(\d{1,3})$/.exec(path) ?? [];
  const tile = parseTilePath(`tile/0/${bundle}`);
  if (!tile) return undefined;
  const version = tile.index * TILE_WIDTH + Number(slot);
  return Number.isSafeInteger(version) && chunkPath(type, version) === path ? version : undefined;
}
