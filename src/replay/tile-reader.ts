// Reads tiles and verifies them against a signed root: right-edge tiles against the root, each full
// tile against its parent, and each entry bundle against its leaf hashes. Errors name the corrupt
// file.
//
// Works for any C2SP tlog-tiles log, regardless of entry format.
import { type Checkpoint } from '../crypto/checkpoint.ts';
import { concatAll, equalBytes } from '../crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../crypto/hash.ts';
import { assert, QedError } from '../base/errors.ts';
import { edgeRoot } from '../trees/history/append.ts';
import { emptyRoot, leafHashesTo, nodeHash, perfectRoot } from '../trees/history/merkle.ts';
import {
  consistencySpans,
  edgeTile,
  edgeWidth,
  inclusionSpans,
  levelsAt,
  subtreesOf,
  tilePosition,
  TILE_WIDTH,
  type Span,
} from '../trees/history/position.ts';
import { formatTilePath, type TileName } from '../trees/history/tlog-tiles.ts';
import { hashAt, tileOf } from '../trees/history/tile.ts';
import { corruptFile, missingFile, type Files } from '../storage/archive-files.ts';
import { ENTRY_BYTES } from '../trees/history/entry.ts';
import { Lru } from '../base/lru.ts';

/** An entry bundle, truncated to the tree size. */
export interface Bundle {
  readonly name: TileName;
  /** The C2SP encoding. */
  readonly bytes: Uint8Array;
  readonly entries: readonly Uint8Array[];
  /** The contents of the level-0 tile. */
  readonly leafHashes: Uint8Array;
}

export interface Tree {
  readonly size: number;
  readonly root: Uint8Array;
  /** The root that the tree had at an earlier size. */
  readonly rootAt: (size: number) => Promise<Uint8Array>;
  /** Consistency proof from an earlier size. */
  readonly consistency: (start: number) => Promise<readonly Uint8Array[]>;
  /** Proves that an entry is in the tree. */
  readonly inclusion: (version: number) => Promise<readonly Uint8Array[]>;
  readonly bundle: (index: number) => Promise<Bundle>;
  /**
   * Yields bundles in order, with prefetching, from index `from` through the one containing entry
   * `to` - 1.
   */
  readonly bundles: (from: number, to?: number) => AsyncGenerator<Bundle>;
  /** The verified hashes of a tile. */
  readonly hashes: (level: number, index: number) => Promise<Uint8Array>;
}

export interface TreeOptions {
  readonly files: Files;
  readonly hash: Hash;
  /** Must already be verified. */
  readonly checkpoint: Pick<Checkpoint, 'size' | 'root'>;
}

const PREFETCH = 16;
/** Tile cache size: enough for the ancestors of the bundles in flight. */
const CACHED_TILES = 16;

/** Reads the right edge of the tree. Throws `archive-damaged` unless it matches the root. */
export async function openTree(options: TreeOptions): Promise<Tree> {
  const { files, hash, checkpoint } = options;
  const { size, root } = checkpoint;
  const cache = new Lru<string, Promise<Uint8Array>>(CACHED_TILES);

  async function read(level: TileName['level'], index: number): Promise<Uint8Array> {
    const name = { level, index, width: widthAt(size, level === 'entries' ? 0 : level, index) };
    const bytes = await readTile(options, name);
    if (bytes === undefined) throw missingFile(files, formatTilePath(name));
    if (level !== 'entries' && bytes.length !== name.width * DIGEST_BYTES)
      throw corruptFile(files, formatTilePath(name), `it has ${bytes.length} bytes`);
    return bytes;
  }

  const edge = await Promise.all(
    Array.from({ length: levelsAt(size) }, (_, level) =>
      edgeWidth(size, level) === 0 ? Promise.resolve(new Uint8Array(0)) : read(level, edgeTile(size, level)),
    ),
  );
  if (!equalBytes(rootOf(hash, edge), root)) throw await findCorruptTile();

  async function verified(level: number, index: number): Promise<Uint8Array> {
    if (index === edgeTile(size, level)) return edge[level]!;
    const bytes = await read(level, index);
    if (!equalBytes(perfectRoot(hash, bytes), await above(level, index)))
      throw corruptFile(files, formatTilePath({ level, index, width: TILE_WIDTH }), 'hash mismatch');
    return bytes;
  }

  function hashes(level: number, index: number): Promise<Uint8Array> {
    return level === 0
      ? verified(level, index)
      : cache.get(`${level}/${index}`, () => verified(level, index));
  }

  /** The hash of a full tile, from the tile above it. */
  async function above(level: number, index: number): Promise<Uint8Array> {
    const slot = index % TILE_WIDTH;
    return hashAt(await hashes(level + 1, Math.floor(index / TILE_WIDTH)), slot);
  }

  async function bundle(index: number): Promise<Bundle> {
    const name: TileName = { level: 'entries', index, width: widthAt(size, 0, index) };
    const path = formatTilePath(name);
    const found = await read('entries', index);
    const { bytes, entries } = parseBundle(found, name.width) ?? { bytes: found, entries: [] };
    if (entries.length === 0 || bytes.length !== found.length)
      throw corruptFile(files, path, `expected exactly ${name.width} entries`);
    const leafHashes = leavesOf(hash, entries);
    const isValid =
      name.width < TILE_WIDTH
        ? equalBytes(leafHashes, edge[0]!)
        : equalBytes(perfectRoot(hash, leafHashes), await above(0, index));
    if (!isValid) throw corruptFile(files, path, 'its entries do not match the signed root');
    return { name, bytes, entries, leafHashes };
  }

  async function* bundles(from: number, to = size): AsyncGenerator<Bundle> {
    const end = Math.ceil(to / TILE_WIDTH);
    const ahead: Promise<Bundle>[] = [];
    try {
      for (let next = from; next < end || ahead.length > 0;) {
        for (; next < end && ahead.length < PREFETCH; next++) ahead.push(settled(bundle(next)));
        yield await ahead.shift()!;
      }
    } finally {
      await Promise.allSettled(ahead);
    }
  }

  async function spanHash(span: Span): Promise<Uint8Array> {
    const nodes = subtreesOf(span).map(async (subtree) => {
      const { level, tile, row, position } = tilePosition(subtree);
      const [from, count] = [position * 2 ** row, 2 ** row];
      const below = await hashes(level, tile);
      return perfectRoot(hash, below.subarray(from * DIGEST_BYTES, (from + count) * DIGEST_BYTES));
    });
    return (await Promise.all(nodes)).reduceRight((right, left) => nodeHash(hash, left, right));
  }

  /** Finds the corrupt edge tile: the one that fixes the root when recomputed from its children. */
  async function findCorruptTile(): Promise<QedError> {
    for (const level of edge.keys()) {
      if (edge[level]!.length === 0) continue;
      const renewed = await fromBelow(level).catch(() => undefined);
      if (!renewed || !equalBytes(rootOf(hash, edge.with(level, renewed)), root)) continue;
      const name = { level, index: edgeTile(size, level), width: edgeWidth(size, level) };
      return corruptFile(files, formatTilePath(name), 'it does not match the signed root');
    }
    return new QedError(
      'archive-damaged',
      `the tiles of ${files.name} do not match the signed root at size ${size}`,
      {
        hint: 'Several files are corrupt or belong to another log. Use another node or copy.',
      },
    );
  }

  async function fromBelow(level: number): Promise<Uint8Array> {
    const index = edgeTile(size, level);
    if (level === 0)
      return leavesOf(hash, parseBundle(await read('entries', index), edgeWidth(size, 0))!.entries);
    const tiles = Array.from({ length: edgeWidth(size, level) }, (_, slot) =>
      read(level - 1, index * TILE_WIDTH + slot),
    );
    return concatAll((await Promise.all(tiles)).map((tile) => perfectRoot(hash, tile)));
  }

  return {
    size,
    root,
    async rootAt(earlier) {
      assert(earlier <= size, `the root at ${earlier} in a tree of ${size}`);
      return earlier === 0 ? emptyRoot(hash) : spanHash({ from: 0, to: earlier });
    },
    consistency: (start) => Promise.all(consistencySpans(start, size).map(spanHash)),
    inclusion: (version) => Promise.all(inclusionSpans(version, size).map(spanHash)),
    bundle,
    bundles,
    hashes,
  };
}

/** The number of hashes in a tile, or 0 if it does not exist yet. */
export function widthAt(size: number, level: number, index: number): number {
  const growing = edgeTile(size, level);
  return index === growing ? edgeWidth(size, level) : index < growing ? TILE_WIDTH : 0;
}

/**
 * Falls back to the prefix of the full tile if a partial tile was deleted. Undefined if neither
 * exists.
 */
async function readTile(
  { files }: Pick<TreeOptions, 'files'>,
  { level, index, width }: TileName,
): Promise<Uint8Array | undefined> {
  for (const one of new Set([width, TILE_WIDTH])) {
    const bytes = (await files.get(formatTilePath({ level, index, width: one })))?.bytes;
    if (bytes === undefined) continue;
    if (one === width) return bytes;
    return level === 'entries' ? parseBundle(bytes, width)?.bytes : bytes.subarray(0, width * DIGEST_BYTES);
  }
  return undefined;
}

/**
 * Parses the first `width` entries and returns them with their encoding. Undefined if there are too
 * few.
 */
function parseBundle(
  bundle: Uint8Array,
  width: number,
): { readonly bytes: Uint8Array; readonly entries: readonly Uint8Array[] } | undefined {
  const entries: Uint8Array[] = [];
  let at = 0;
  while (entries.length < width) {
    if (at + 2 > bundle.length) return undefined;
    const end = at + 2 + 256 * bundle[at]! + bundle[at + 1]!;
    if (end > bundle.length) return undefined;
    entries.push(bundle.subarray(at + 2, end));
    at = end;
  }
  return { bytes: bundle.subarray(0, at), entries };
}

function leavesOf(hash: Hash, entries: readonly Uint8Array[]): Uint8Array {
  const hashes = new Uint8Array(entries.length * DIGEST_BYTES);
  if (entries.every(({ length }) => length === ENTRY_BYTES)) {
    leafHashesTo(hash, concatAll(entries), hashes, 0);
    return hashes;
  }
  const longest = Math.max(...entries.map(({ length }) => length));
  const input = new Uint8Array(1 + longest);
  for (const [slot, entry] of entries.entries()) {
    input.set(entry, 1);
    hash.digestTo(input.subarray(0, 1 + entry.length), hashes, slot * DIGEST_BYTES);
  }
  return hashes;
}

function rootOf(hash: Hash, edge: readonly Uint8Array[]): Uint8Array {
  return (
    edgeRoot(
      hash,
      edge.map((hashes) => tileOf(hash, hashes)),
    ) ?? emptyRoot(hash)
  );
}

/** Suppresses the unhandled rejection; the error surfaces when the promise is awaited. */
export function settled<Value>(promise: Promise<Value>): Promise<Value> {
  promise.catch(() => undefined);
  return promise;
}
