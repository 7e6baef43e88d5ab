// History tree state and batch append.
//
// States are immutable. Appending returns the next state and the writes that persist it, without
// affecting readers of the old state. The caller either commits both or drops both. The bytes of
// the writes are never modified.
//
// A state holds only the last tile of each level and the entries of the last bundle (tens of
// kilobytes). Full tiles and bundles are in the store and immutable.
import { type Hash } from '../../crypto/hash.ts';
import { assert, QedError } from '../../base/errors.ts';
import { ENTRY_BYTES } from './entry.ts';
import { BUNDLE_BYTES, bundleKey, type Write, tileKey } from './store-layout.ts';
import { emptyRoot, nodeHash } from './merkle.ts';
import { edgeTile, TILE_WIDTH } from './position.ts';
import { emptyBuffer, type SharedBuffer, appendableBuffer } from './shared-buffer.ts';
import {
  emptyTile,
  type GrowingTile,
  growingTile,
  pushHashes,
  pushLeaves,
  storedTile,
  type Tile,
  tileHashes,
  tilePeaks,
} from './tile.ts';

export interface History {
  /** Number of entries. */
  readonly size: number;
  /** The history digest. */
  readonly root: Uint8Array;
  /** The partial tile of each level that has one. */
  readonly edge: readonly Tile[];
  /** The entries after the last full bundle, in a buffer sized for a full bundle. */
  readonly bundle: SharedBuffer;
}

export interface Appended {
  readonly history: History;
  /**
   * The writes that persist the new state. They must be committed atomically with the new log size.
   */
  readonly writes: readonly Write[];
}

export function emptyHistory(hash: Hash): History {
  return { size: 0, root: emptyRoot(hash), edge: [], bundle: emptyBuffer(BUNDLE_BYTES) };
}

/** The state after a batch of entries, 137 bytes each. */
export function appendEntries(hash: Hash, history: History, entries: Uint8Array): Appended {
  const count = entries.length / ENTRY_BYTES;
  if (count === 0) throw new QedError('batch-empty', 'A batch without entries was appended.');
  assert(Number.isInteger(count), `entries of ${entries.length} bytes`);
  const size = history.size + count;
  assert(Number.isSafeInteger(size), `a log of ${size} entries`);

  const { bundle, writes: entryWrites } = appendToBundles(history, entries);
  const { edge, writes: tileWrites } = appendToTiles(hash, history, entries);
  const root = edgeRoot(hash, edge) ?? emptyRoot(hash);
  return { history: { size, root, edge, bundle }, writes: [...entryWrites, ...tileWrites] };
}

/**
 * The entries after the last full bundle. The result is a view of a shared buffer, to which later
 * states may append.
 */
export function growingEntries({ size, bundle }: History): Uint8Array {
  return bundle.bytes.subarray(0, (size % TILE_WIDTH) * ENTRY_BYTES);
}

function appendToBundles({ size, ...history }: History, entries: Uint8Array) {
  const writes: Write[] = [];
  let bundle = appendableBuffer(history.bundle, size % TILE_WIDTH);
  for (let at = 0; at < entries.length;) {
    const first = size + at / ENTRY_BYTES;
    const from = (first % TILE_WIDTH) * ENTRY_BYTES;
    const run = entries.subarray(at, at + BUNDLE_BYTES - from);
    const to = from + run.length;
    bundle.bytes.set(run, from);
    bundle.used = to / ENTRY_BYTES;
    at += run.length;
    writes.push({ type: 'put', key: bundleKey(edgeTile(first, 0)), value: bundle.bytes.subarray(0, to) });
    if (to === BUNDLE_BYTES) bundle = emptyBuffer(BUNDLE_BYTES);
  }
  return { bundle, writes };
}

function appendToTiles(hash: Hash, history: History, entries: Uint8Array) {
  const writes: Write[] = [];
  // The tiles that this batch changes: one for each of the lowest levels, without a gap.
  const grown: GrowingTile[] = [];
  const tileOf = (level: number): GrowingTile =>
    (grown[level] ??= growingTile(history.edge[level] ?? emptyTile()));
  for (let at = 0; at < entries.length;) {
    let tile = tileOf(0);
    const run = entries.subarray(at, at + (TILE_WIDTH - tile.width) * ENTRY_BYTES);
    at += run.length;
    const version = history.size + at / ENTRY_BYTES - 1;
    let root = pushLeaves(hash, tile, run);
    for (let level = 0; root !== undefined; level++) {
      writes.push({ type: 'put', key: tileKey(level, edgeTile(version, level)), value: storedTile(tile) });
      grown[level] = emptyTile();
      tile = tileOf(level + 1);
      root = pushHashes(hash, tile, root);
    }
  }
  for (const [level, tile] of grown.entries()) {
    if (level === 0 || tile.width === 0) continue;
    const key = tileKey(level, edgeTile(history.size + entries.length / ENTRY_BYTES, level));
    writes.push({ type: 'put', key, value: tileHashes(tile) });
  }
  return { edge: [...grown, ...history.edge.slice(grown.length)], writes };
}

/**
 * The root of the tree, computed from the partial tiles, from right to left. Undefined if there are
 * none.
 */
export function edgeRoot(hash: Hash, edge: readonly Tile[]): Uint8Array | undefined {
  let root: Uint8Array | undefined;
  for (const tile of edge) {
    for (const peak of tilePeaks(tile)) root = root === undefined ? peak : nodeHash(hash, peak, root);
  }
  return root;
}
