// The static resources of C2SP tlog-tiles: their paths, and their bytes for every width that a tile
// has had.
//   tile/<level>/<index>[.p/<width>]     hashes, 32 bytes each
//   tile/entries/<index>[.p/<width>]     entries, each after its length in two bytes
// The index is written in groups of three digits, and all groups but the last begin with an x:
// 1234067 is x001/x234/067.
import { isSize } from '../../crypto/encoding.ts';
import { DIGEST_BYTES } from '../../crypto/hash.ts';
import { QedError } from '../../base/errors.ts';
import { ENTRY_BYTES } from './entry.ts';
import { readStored, tileKey } from './store-layout.ts';
import { edgeTile, edgeWidth, levelsAt, TILE_WIDTH } from './position.ts';
import { STORED_TILE_BYTES, tileHashes } from './tile.ts';
import { bundleEntries, type HistoryView } from './reader.ts';
import { ByteWriter } from '../../base/bytes.ts';

export interface TileName {
  readonly level: number | 'entries';
  readonly index: number;
  /** The tile's width: 256, or less for a partial tile. */
  readonly width: number;
}

const LEVEL_MAX = 63;
const LENGTH_BYTES = 2;
const PATH = /^tile\/(entries|\d{1,2})\/((?:x\d{3}\/){0,5}\d{3})(?:\.p\/(\d{1,3}))?$/;

export function formatTilePath({ level, index, width }: TileName): string {
  const groups = [String(index % 1000).padStart(3, '0')];
  for (let rest = Math.floor(index / 1000); rest > 0; rest = Math.floor(rest / 1000)) {
    groups.unshift(`x${String(rest % 1000).padStart(3, '0')}`);
  }
  const partial = width === TILE_WIDTH ? '' : `.p/${width}`;
  return `tile/${level}/${groups.join('/')}${partial}`;
}

/** Parses the path of a tile. Undefined for every path that `formatTilePath` would not write. */
export function parseTilePath(path: string): TileName | undefined {
  const match = PATH.exec(path);
  if (match === null) return undefined;
  const [, level, index, width] = match;
  const name: TileName = {
    level: level === 'entries' ? level : Number(level),
    index: Number(index!.replaceAll(/[x/]/g, '')),
    width: width === undefined ? TILE_WIDTH : Number(width),
  };
  return isTileName(name) && formatTilePath(name) === path ? name : undefined;
}

function isTileName({ level, index, width }: TileName): boolean {
  return (level === 'entries' || level <= LEVEL_MAX) && isSize(index) && width >= 1 && width <= TILE_WIDTH;
}

/**
 * The bytes of a tile or bundle with this width, if the log has, or once had, a tile of that width.
 */
export function tileBytes(view: HistoryView, name: TileName): Uint8Array {
  const { level, index, width } = name;
  const bundle = level === 'entries';
  if (width > widthAt(view.history.size, bundle ? 0 : level, index)) {
    throw new QedError('version-unknown', `The log has no ${formatTilePath(name)} yet.`);
  }
  if (bundle) return encodeEntryBundle(bundleEntries(view, index).subarray(0, width * ENTRY_BYTES));
  return hashesOf(view, level, index).subarray(0, width * DIGEST_BYTES);
}

/** The number of hashes that a tile has in a log of `size` entries. */
export function widthAt(size: number, level: number, index: number): number {
  if (level >= levelsAt(size)) return 0;
  const growing = edgeTile(size, level);
  if (index === growing) return edgeWidth(size, level);
  return index < growing ? TILE_WIDTH : 0;
}

function hashesOf({ history, reader }: HistoryView, level: number, index: number): Uint8Array {
  if (index === edgeTile(history.size, level)) return tileHashes(history.edge[level]!);
  return readStored(reader, tileKey(level, index), STORED_TILE_BYTES);
}

/** The C2SP encoding of concatenated entries. */
export function encodeEntryBundle(entries: Uint8Array): Uint8Array {
  const bundle = new ByteWriter((entries.length / ENTRY_BYTES) * (LENGTH_BYTES + ENTRY_BYTES));
  for (let at = 0; at < entries.length; at += ENTRY_BYTES)
    bundle.u16(ENTRY_BYTES).bytes(entries.subarray(at, at + ENTRY_BYTES));
  return bundle.finish();
}
