// How an ordered key-value store holds the history tree. Every key has 10 bytes: 'h', the kind, a
// u64.
//   'h' 'e' N         entry bundle N: entries 256 N to 256 N + 255, as far as they exist
//   'h' level N       hash tile N of a level (0 to 6)
//
// A full hash tile is written once. It has its 256 hashes and some of the nodes above them (see
// tile.ts). A tile of level 1 or higher that is partial is stored with its hashes so far. A
// partial tile of level 0 is not stored, because it can be computed from the entries.
import { readU64, U64_BYTES, writeU64 } from '../../crypto/encoding.ts';
import { QedError } from '../../base/errors.ts';
import { ENTRY_BYTES } from './entry.ts';
import { TILE_WIDTH } from './position.ts';

export const BUNDLE_BYTES = TILE_WIDTH * ENTRY_BYTES;

/** Every key of the history tree begins with this byte, and no other key may begin with it. */
export const HISTORY_PREFIX = 0x68;
const BUNDLE = 0x65;
const KEY_BYTES = 2 + U64_BYTES;

export type Write =
  | { readonly type: 'put'; readonly key: Uint8Array; readonly value: Uint8Array }
  | { readonly type: 'del'; readonly key: Uint8Array };

export interface HistoryReader {
  get(key: Uint8Array): Uint8Array | undefined;
  /** The entries in [from, to), if they are stored elsewhere instead of as bundles. */
  readonly entries?: (from: number, to: number) => Uint8Array;
}

/**
 * True if the write stores a tile. False for bundles, which a reader with `entries` does not need.
 */
export function isTileWrite({ key: [, kind] }: Write): boolean {
  return kind !== BUNDLE;
}

export function bundleKey(bundle: number): Uint8Array {
  return key(BUNDLE, bundle);
}

export function tileKey(level: number, tile: number): Uint8Array {
  return key(level, tile);
}

/** The number of the level-0 tile that a key names, if any. */
export function leafTileOf(bytes: Uint8Array): number | undefined {
  return bytes[0] === HISTORY_PREFIX && bytes[1] === 0 ? readU64(bytes, 2) : undefined;
}

function key(kind: number, number: number): Uint8Array {
  const bytes = new Uint8Array(KEY_BYTES);
  bytes[0] = HISTORY_PREFIX;
  bytes[1] = kind;
  writeU64(bytes, 2, number);
  return bytes;
}

/** Describes a key for error messages. */
function describeKey(bytes: Uint8Array): string {
  const number = String(readU64(bytes, 2));
  const kind = bytes[1];
  if (kind === BUNDLE) return `entry bundle ${number}`;
  return `hash tile ${number} of level ${String(kind)}`;
}

/** Returns the stored value. Throws if it is missing or does not have exactly this length. */
export function readStored(reader: HistoryReader, at: Uint8Array, length: number): Uint8Array {
  const value = reader.get(at);
  if (value === undefined) throw corrupt(at, 'is missing');
  if (value.length !== length) throw corrupt(at, `holds ${value.length} bytes instead of ${length}`);
  return value;
}

export function corrupt(at: Uint8Array, what: string): QedError {
  return new QedError('store-corrupt', `The history tree is corrupt: ${describeKey(at)} ${what}.`);
}
