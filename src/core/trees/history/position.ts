// Positions in an RFC 9162 tree: which parts make up a root or a proof, and which tile holds a
// node.
//
// This is the only arithmetic on versions and sizes, which go up to 2^53 - 1. JavaScript's bit
// operators work on 32 bits only. So this file divides and multiplies by powers of two, which is
// exact in this range, and uses bit operators only for numbers within a tile.
import { isSize } from '../../crypto/encoding.ts';
import { assert, QedError } from '../../base/errors.ts';

/** A tile is 256 hashes wide and 8 levels of the tree high, as in C2SP tlog-tiles. */
export const TILE_WIDTH = 256;
export const TILE_HEIGHT = 8;
/** Tile levels 0 to 6 reach 2^56 leaves, more than a log can have. */
export const TILE_LEVELS = 7;

/** The entries from `from` up to, but not including, `to`. */
export interface Span {
  readonly from: number;
  readonly to: number;
}

/** The perfect subtree over 2^height entries, beginning with entry index × 2^height. */
export interface Subtree {
  readonly height: number;
  readonly index: number;
}

/**
 * A node in a tile. Row 0 has the 256 hashes of the tile, and row 7 the two nodes below its root.
 */
export interface TilePosition {
  readonly level: number;
  readonly tile: number;
  readonly row: number;
  readonly position: number;
}

const powers = Array.from({ length: TILE_HEIGHT * TILE_LEVELS + 1 }, (_, height) => 2 ** height);

function power(height: number): number {
  const value = powers[height];
  assert(value !== undefined, 'invalid subtree height');
  return value;
}

/**
 * Throws unless the value can be a version, size or index. Public functions check their arguments
 * with this.
 */
export function checkPosition(what: string, value: number): void {
  if (isSize(value)) return;
  throw new QedError(
    'version-malformed',
    `${String(value)} is not a valid ${what}: expected an integer from 0 to 2^53 - 1`,
  );
}

/**
 * The largest power of two that is smaller than `count`, which must be at least 2. RFC 9162 splits
 * a tree of `count` entries there.
 */
export function splitPoint(count: number): number {
  return power(heightWithin(count - 1));
}

/** The height of the largest perfect tree with at most `count` entries, or 0. */
function heightWithin(count: number): number {
  return count < 2 ** 32 ? 31 - Math.clz32(Math.max(count, 1)) : 63 - Math.clz32(count / 2 ** 32);
}

/**
 * The parts of the tree whose hashes prove entry `version` in a tree of `size` entries, from the
 * leaf up (PATH in section 2.1.3.1).
 */
export function inclusionSpans(version: number, size: number): Span[] {
  const spans: Span[] = [];
  let from = 0;
  let to = size;
  for (let half = splitPoint(size); to - from > 1; half /= 2) {
    const middle = from + half;
    // The right part of a tree that is not perfect may be several levels lower than the left one.
    if (middle >= to) continue;
    if (version < middle) {
      spans.push({ from: middle, to });
      to = middle;
    } else {
      spans.push({ from, to: middle });
      from = middle;
    }
  }
  return spans.reverse();
}

/**
 * The spans of a multi-entry inclusion proof: the maximal subtrees containing none of the versions,
 * left to right. Versions must be ascending and within the tree.
 */
export function spansBeside(versions: readonly number[], size: number): Span[] {
  const spans: Span[] = [];
  const walk = (from: number, to: number, first: number, last: number): void => {
    if (first === last) spans.push({ from, to });
    if (first === last || to - from === 1) return;
    const middle = from + splitPoint(to - from);
    let split = first;
    while (split < last && versions[split]! < middle) split += 1;
    walk(from, middle, first, split);
    walk(middle, to, split, last);
  };
  walk(0, size, 0, versions.length);
  return spans;
}

/**
 * The parts of the tree whose hashes prove that the tree of `end` entries extends the tree of
 * `start` entries, from the lowest up (SUBPROOF in section 2.1.4.1).
 */
export function consistencySpans(start: number, end: number): Span[] {
  const spans: Span[] = [];
  let from = 0;
  let to = end;
  for (let half = splitPoint(end); start !== to; half /= 2) {
    const middle = from + half;
    if (middle >= to) continue;
    if (start <= middle) {
      spans.push({ from: middle, to });
      to = middle;
    } else {
      spans.push({ from, to: middle });
      from = middle;
    }
  }
  // If the part begins at 0, it is the whole old tree, and the verifier has its root already.
  if (from > 0) spans.push({ from, to });
  return spans.reverse();
}

/**
 * The perfect subtrees of a part, from left to right. The part must be a whole tree, or one that
 * RFC 9162 splits off.
 */
export function subtreesOf({ from, to }: Span): Subtree[] {
  const top = heightWithin(to - from);
  if (power(top) === to - from) return [{ height: top, index: from / power(top) }];
  const subtrees: Subtree[] = [];
  let at = from;
  for (let height = top; at < to; height--) {
    const count = power(height);
    if (count > to - at) continue;
    subtrees.push({ height, index: at / count });
    at += count;
  }
  return subtrees;
}

export function tilePosition({ height, index }: Subtree): TilePosition {
  const level = Math.floor(height / TILE_HEIGHT);
  const row = height % TILE_HEIGHT;
  const rowWidth = power(TILE_HEIGHT - row);
  const tile = Math.floor(index / rowWidth);
  return { level, tile, row, position: index - tile * rowWidth };
}

/**
 * The index of the tile of `level` that grows while the log has `size` entries. This is also the
 * number of full tiles before it.
 */
export function edgeTile(size: number, level: number): number {
  return Math.floor(size / power(TILE_HEIGHT * (level + 1)));
}

/** The number of hashes in the tile that `edgeTile` names, 0 to 255. */
export function edgeWidth(size: number, level: number): number {
  return Math.floor(size / power(TILE_HEIGHT * level)) % TILE_WIDTH;
}

/** The number of levels that have a tile, full or not. */
export function levelsAt(size: number): number {
  let levels = 0;
  while (levels < TILE_LEVELS && size >= power(TILE_HEIGHT * levels)) levels++;
  return levels;
}
