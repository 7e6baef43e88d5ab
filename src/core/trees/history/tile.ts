// A hash tile, in memory and in the store.
//
// In memory a tile has all its rows: up to 256 hashes, and every complete node above them. So an
// append computes each new node once, and a proof only reads.
//
// The store keeps the 256 hashes of a full tile, and its rows 3 and 6. With one seventh more bytes,
// any node can be computed with at most 3 hashes instead of 127.
import { DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { assert } from '../../base/errors.ts';
import { ENTRY_BYTES } from './entry.ts';
import { leafHashesTo, nodeHash, pairHashesTo } from './merkle.ts';
import { TILE_HEIGHT, TILE_WIDTH } from './position.ts';
import { emptyBuffer, type SharedBuffer, appendableBuffer } from './shared-buffer.ts';

export interface Tile {
  /** Number of hashes in row 0. */
  readonly width: number;
  /**
   * Rows 0 to 7, each with room for all its nodes. Only the nodes over the first `width` hashes
   * belong to this tile.
   */
  readonly rows: SharedBuffer;
}

/** A tile with exclusive append access to its buffer. */
export interface GrowingTile extends Tile {
  width: number;
}

const ROWS_BYTES = (2 * TILE_WIDTH - 2) * DIGEST_BYTES;

const STORED_ROW_STEP = 3;
/** The first slot of each row that a stored tile keeps. */
const storedRows: ReadonlyMap<number, number> = new Map([
  [0, 0],
  [3, TILE_WIDTH],
  [6, TILE_WIDTH + (TILE_WIDTH >> 3)],
]);
export const STORED_TILE_BYTES = (TILE_WIDTH + (TILE_WIDTH >> 3) + (TILE_WIDTH >> 6)) * DIGEST_BYTES;

/** The slot of the first node of a row: 0, 256, 384, 448 … */
function rowStart(row: number): number {
  return 2 * TILE_WIDTH - ((2 * TILE_WIDTH) >> row);
}

export function emptyTile(): GrowingTile {
  return { width: 0, rows: emptyBuffer(ROWS_BYTES) };
}

/** Builds a partial tile from its hashes. */
export function tileOf(hash: Hash, hashes: Uint8Array): Tile {
  const tile = emptyTile();
  pushHashes(hash, tile, hashes);
  return tile;
}

/** A tile with the same content, which can be appended to. */
export function growingTile({ width, rows }: Tile): GrowingTile {
  return { width, rows: appendableBuffer(rows, width) };
}

/**
 * Adds hashes, and every node that is complete with them. When the tile becomes full, returns its
 * root, which has to be added one level up.
 */
export function pushHashes(hash: Hash, tile: GrowingTile, added: Uint8Array): Uint8Array | undefined {
  tile.rows.bytes.set(added, tile.width * DIGEST_BYTES);
  return takeHashes(hash, tile, added.length / DIGEST_BYTES);
}

/** Like `pushHashes`, for the leaf hashes of entries. */
export function pushLeaves(hash: Hash, tile: GrowingTile, entries: Uint8Array): Uint8Array | undefined {
  leafHashesTo(hash, entries, tile.rows.bytes, tile.width * DIGEST_BYTES);
  return takeHashes(hash, tile, entries.length / ENTRY_BYTES);
}

/** Adds the hashes that were written right after those of the tile. */
function takeHashes(hash: Hash, tile: GrowingTile, count: number): Uint8Array | undefined {
  const rows = tile.rows.bytes;
  let from = tile.width;
  let to = from + count;
  assert(to <= TILE_WIDTH, 'tile overflow');
  tile.width = to;
  tile.rows.used = to;
  for (let row = 1; row < TILE_HEIGHT; row++) {
    const pairsAt = (rowStart(row - 1) + 2 * (from >> 1)) * DIGEST_BYTES;
    from = from >> 1;
    to = to >> 1;
    if (from === to) return undefined;
    pairHashesTo(hash, rows, pairsAt, to - from, (rowStart(row) + from) * DIGEST_BYTES);
  }
  const top = rowStart(TILE_HEIGHT - 1);
  return to === 2 ? nodeHash(hash, hashAt(rows, top), hashAt(rows, top + 1)) : undefined;
}

/**
 * The roots of the perfect subtrees that make up the tile. The smallest, which is the rightmost,
 * comes first.
 */
export function tilePeaks(tile: Tile): Uint8Array[] {
  const peaks: Uint8Array[] = [];
  for (let row = 0; row < TILE_HEIGHT; row++) {
    const count = tile.width >> row;
    if (count % 2 === 1) peaks.push(tileNode(tile, row, count - 1));
  }
  return peaks;
}

export function tileNode(tile: Tile, row: number, position: number): Uint8Array {
  assert(position < tile.width >> row, 'the node is outside the tile');
  return hashAt(tile.rows.bytes, rowStart(row) + position);
}

/**
 * The hashes of a tile, in the form in which C2SP serves them and the store keeps a partial tile.
 */
export function tileHashes(tile: Tile): Uint8Array {
  return new Uint8Array(tile.rows.bytes.subarray(0, tile.width * DIGEST_BYTES));
}

/** The bytes that the store keeps of a full tile. */
export function storedTile(tile: Tile): Uint8Array {
  const value = new Uint8Array(STORED_TILE_BYTES);
  for (const [row, slot] of storedRows) {
    const from = rowStart(row);
    const to = from + (TILE_WIDTH >> row);
    value.set(tile.rows.bytes.subarray(from * DIGEST_BYTES, to * DIGEST_BYTES), slot * DIGEST_BYTES);
  }
  return value;
}

const scratch = new Uint8Array(4 * DIGEST_BYTES);

/** A node of a full tile, straight from the bytes that the store keeps of it. */
export function storedTileNode(hash: Hash, stored: Uint8Array, row: number, position: number): Uint8Array {
  const above = row % STORED_ROW_STEP;
  const slot = storedRows.get(row - above)! + (position << above);
  if (above === 0) return hashAt(stored, slot);
  for (let i = 0; i < DIGEST_BYTES << above; i++) scratch[i] = stored[slot * DIGEST_BYTES + i]!;
  for (let pairs = 1 << (above - 1); pairs > 0; pairs >>= 1) pairHashesTo(hash, scratch, 0, pairs, 0);
  return hashAt(scratch, 0);
}

/**
 * The rows of a full tile, from the bytes that the store keeps of it. `fullTileNode` computes the
 * other rows where they are needed.
 */
export function openStoredTile(stored: Uint8Array): Uint8Array {
  const rows = new Uint8Array(ROWS_BYTES);
  for (const [row, slot] of storedRows) {
    const hashes = stored.subarray(slot * DIGEST_BYTES, (slot + (TILE_WIDTH >> row)) * DIGEST_BYTES);
    rows.set(hashes, rowStart(row) * DIGEST_BYTES);
  }
  return rows;
}

/** A node of a full tile. Computed nodes are cached in `rows`. */
export function fullTileNode(hash: Hash, rows: Uint8Array, row: number, position: number): Uint8Array {
  computeNode(hash, rows, row, position);
  return hashAt(rows, rowStart(row) + position);
}

function computeNode(hash: Hash, rows: Uint8Array, row: number, position: number): void {
  const at = (rowStart(row) + position) * DIGEST_BYTES;
  // A zero first byte means that the node was not computed yet. One in 256 hashes begins with a
  // zero too, and is computed each time.
  if (rows[at] !== 0 || storedRows.has(row)) return;
  computeNode(hash, rows, row - 1, 2 * position);
  computeNode(hash, rows, row - 1, 2 * position + 1);
  pairHashesTo(hash, rows, (rowStart(row - 1) + 2 * position) * DIGEST_BYTES, 1, at);
}

/** A copy of hash number `slot`. */
export function hashAt(hashes: Uint8Array, slot: number): Uint8Array {
  const copy = new Uint8Array(DIGEST_BYTES);
  for (let i = 0, at = slot * DIGEST_BYTES; i < DIGEST_BYTES; i++) copy[i] = hashes[at + i]!;
  return copy;
}
