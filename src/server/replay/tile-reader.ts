// Reads tiles and verifies them against a signed root: right-edge tiles against the root, each full
// tile against its parent, and each entry bundle against its leaf hashes. Errors name the corrupt
// file.
import { type Checkpoint } from '../../core/crypto/checkpoint.ts';
import { concatAll, equalBytes } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../core/crypto/hash.ts';
import { assert, QedError } from '../../core/base/errors.ts';
import { edgeRoot } from '../../core/trees/history/append.ts';
import { emptyRoot, leafHashesTo, nodeHash, perfectRoot } from '../../core/trees/history/merkle.ts';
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
} from '../../core/trees/history/position.ts';
import { widthAt, formatTilePath, type TileName } from '../../core/trees/history/tlog-tiles.ts';
import { hashAt, tileOf } from '../../core/trees/history/tile.ts';
import { corruptFile, missingFile, type Files } from '../storage/archive-files.ts';
import { ENTRY_BYTES } from '../../core/trees/history/entry.ts';
import { Lru } from '../../core/base/lru.ts';
import { ByteReader } from '../../core/base/bytes.ts';

/** An entry bundle, truncated to the tree size. */
export interface Bundle {
  readonly name: TileName;
  /** The encoded entries, concatenated. */
  readonly entries: Uint8Array;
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

/** In a bundle, a u16 length precedes each entry. */
const BUNDLED_BYTES = 2 + ENTRY_BYTES;
const PREFETCH = 16;
/** Tile cache size: enough for the ancestors of the bundles in flight. */
const CACHED_TILES = 16;

/** Reads the right edge of the tree. Throws `archive-damaged` unless it matches the root. */
export async function openTree(options: TreeOptions): Promise<Tree> {
  const { files, hash, checkpoint } = options;
  const { size, root } = checkpoint;
  const cache = new Lru<string, Promise<Uint8Array>>(CACHED_TILES);

  function read(level: TileName['level'], index: number): Promise<Uint8Array> {
    const name = { level, index, width: widthAt(size, level === 'entries' ? 0 : level, index) };
    return readTile(files, name);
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
    const entries = await read('entries', index);
    const leafHashes = leavesOf(hash, entries);
    const isValid =
      name.width < TILE_WIDTH
        ? equalBytes(leafHashes, edge[0]!)
        : equalBytes(perfectRoot(hash, leafHashes), await above(0, index));
    if (!isValid) throw corruptFile(files, path, 'its entries do not match the signed root');
    return { name, entries };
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
      const from = position * 2 ** row;
      const count = 2 ** row;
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
    if (level === 0) return leavesOf(hash, await read('entries', index));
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
    bundles,
    hashes,
  };
}

/** The concatenated hashes or entries. A deleted partial tile is a prefix of the full one. */
async function readTile(files: Files, name: TileName): Promise<Uint8Array> {
  const { level, width } = name;
  const path = formatTilePath(name);
  const length = width * (level === 'entries' ? BUNDLED_BYTES : DIGEST_BYTES);
  let bytes = (await files.get(path))?.bytes;
  if (!bytes && width < TILE_WIDTH)
    bytes = (await files.get(formatTilePath({ ...name, width: TILE_WIDTH })))?.bytes.subarray(0, length);
  if (!bytes) throw missingFile(files, path);
  if (bytes.length !== length) throw corruptFile(files, path, `it has ${bytes.length} bytes`);
  if (level !== 'entries') return bytes;
  const reader = new ByteReader(bytes, (reason) => corruptFile(files, path, reason));
  const entry = () =>
    reader.u16() === ENTRY_BYTES ? reader.bytes(ENTRY_BYTES) : reader.fail('not a qed entry');
  return concatAll(reader.repeat(entry));
}

function leavesOf(hash: Hash, entries: Uint8Array): Uint8Array {
  const hashes = new Uint8Array((entries.length / ENTRY_BYTES) * DIGEST_BYTES);
  leafHashesTo(hash, entries, hashes, 0);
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
