// Loads the history tree from the store. Each batch is written atomically with the new size, so any
// missing, extra or wrongly sized value is reported as corruption.
import { DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { edgeRoot, type History } from './append.ts';
import { ENTRY_BYTES } from './entry.ts';
import { BUNDLE_BYTES, bundleKey, corrupt, type HistoryReader, readStored, tileKey } from './store-layout.ts';
import { emptyRoot } from './merkle.ts';
import { checkPosition, edgeTile, edgeWidth, levelsAt, TILE_LEVELS, TILE_WIDTH } from './position.ts';
import { emptyBuffer, type SharedBuffer } from './shared-buffer.ts';
import { emptyTile, pushLeaves, type Tile, tileOf } from './tile.ts';

/**
 * The state of a log that has `size` entries. The root is computed, so the caller must compare it
 * with the one that was stored or signed.
 */
export function openHistory(hash: Hash, reader: HistoryReader, size: number): History {
  checkPosition('size', size);
  rejectLaterWrites(reader, size);
  const bundle = openBundle(reader, size);
  const edge: Tile[] = [];
  for (let level = 0; level < levelsAt(size); level++) {
    edge.push(level === 0 ? leafTile(hash, bundle) : tileOf(hash, storedHashes(reader, size, level)));
  }
  return { size, root: edgeRoot(hash, edge) ?? emptyRoot(hash), edge, bundle };
}

/** Throws if the store holds a bundle or tile that only a batch after `size` can have written. */
function rejectLaterWrites(reader: HistoryReader, size: number): void {
  const keys = [bundleKey(Math.ceil(size / TILE_WIDTH))];
  for (let level = 0; level < TILE_LEVELS; level++) {
    if (level === 0 || edgeWidth(size, level) === 0) keys.push(tileKey(level, edgeTile(size, level)));
  }
  for (const key of keys)
    if (reader.get(key) !== undefined) throw corrupt(key, `is unexpected in a log of ${size} entries`);
}

/** Reads the entries after the last full bundle. */
function openBundle(reader: HistoryReader, size: number): SharedBuffer {
  const bundle = emptyBuffer(BUNDLE_BYTES);
  const width = edgeWidth(size, 0);
  if (width === 0) return bundle;
  const key = bundleKey(edgeTile(size, 0));
  bundle.bytes.set(reader.entries?.(size - width, size) ?? readStored(reader, key, width * ENTRY_BYTES));
  bundle.used = width;
  return bundle;
}

function leafTile(hash: Hash, { bytes, used }: SharedBuffer): Tile {
  const tile = emptyTile();
  pushLeaves(hash, tile, bytes.subarray(0, used * ENTRY_BYTES));
  return tile;
}

function storedHashes(reader: HistoryReader, size: number, level: number): Uint8Array {
  const width = edgeWidth(size, level);
  if (width === 0) return new Uint8Array(0);
  return readStored(reader, tileKey(level, edgeTile(size, level)), width * DIGEST_BYTES);
}
