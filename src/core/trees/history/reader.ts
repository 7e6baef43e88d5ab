// Reads the history tree at its current size or any earlier one: roots, RFC 9162 proofs and
// entries.
//
// A view combines a state with the store. Full tiles and bundles are immutable, so a view stays
// valid while newer batches are written.
import { type Hash } from '../../crypto/hash.ts';
import { assert, QedError } from '../../base/errors.ts';
import { growingEntries, type History } from './append.ts';
import { Lru } from '../../base/lru.ts';
import { ENTRY_BYTES } from './entry.ts';
import { BUNDLE_BYTES, bundleKey, type HistoryReader, readStored, tileKey } from './store-layout.ts';
import { emptyRoot, nodeHash } from './merkle.ts';
import {
  checkPosition,
  consistencySpans,
  edgeTile,
  inclusionSpans,
  type Span,
  spansBeside,
  type Subtree,
  subtreesOf,
  TILE_LEVELS,
  TILE_WIDTH,
  tilePosition,
} from './position.ts';
import { fullTileNode, openStoredTile, STORED_TILE_BYTES, storedTileNode, tileNode } from './tile.ts';

export interface HistoryView {
  readonly hash: Hash;
  readonly history: History;
  readonly reader: HistoryReader;
  /**
   * A cache of full tiles and bundles, shared across queries. They are immutable, unlike partial
   * ones.
   */
  readonly cache?: Lru<number, Uint8Array>;
}

export const historyCache = (bytes: number) =>
  new Lru<number, Uint8Array>(bytes, { weigh: ({ length }) => length });

/** The cache key of a tile or bundle. Bundles count as the level above the highest tiles. */
const cacheKey = (level: number, index: number): number => index * (TILE_LEVELS + 1) + level;

/** A run of entries, 137 bytes each, that begins with version `first`. */
export interface EntryRun {
  readonly first: number;
  readonly entries: Uint8Array;
}

/** The history digest of the log when it had `size` entries. */
export function rootAt(view: HistoryView, size: number): Uint8Array {
  checkSize(view, size);
  if (size === 0) return emptyRoot(view.hash);
  if (size === view.history.size) return view.history.root;
  return spanHash(view.hash, nodesOf(view), { from: 0, to: size });
}

/**
 * Proves entry `version` in the tree of `size` entries. Returns sibling hashes from the leaf up.
 */
export function inclusionProof(view: HistoryView, version: number, size: number): Uint8Array[] {
  checkProvable(view, size);
  checkVersion(view, version);
  if (version >= size) {
    throw new QedError('range-reversed', `Version ${version} is not in the tree of ${size} entries.`);
  }
  return spanHashes(view, inclusionSpans(version, size));
}

/**
 * The last proof in a series for one log. Proofs of neighbouring versions share most hashes, and
 * the hash of a span never changes. Nothing may modify the hashes.
 */
export interface ProofMemo {
  spans: readonly Span[];
  hashes: readonly Uint8Array[];
}

/**
 * Proves the entries at these versions, which ascend, in the tree of `size` entries: see
 * `spansBeside`.
 */
export function inclusionsProof(
  view: HistoryView,
  versions: readonly number[],
  size = view.history.size,
  memo?: ProofMemo,
): Uint8Array[] {
  checkProvable(view, size);
  for (const [i, version] of versions.entries()) {
    checkVersion(view, version);
    assert(
      version < size && (i === 0 || versions[i - 1]! < version),
      'versions must be ascending and within the tree',
    );
  }
  const spans = spansBeside(versions, size);
  if (!memo) return spanHashes(view, spans);
  const nodes = nodesOf(view);
  let at = 0;
  const hashes = spans.map((span) => {
    while (at < memo.spans.length && memo.spans[at]!.from < span.from) at += 1;
    const known = memo.spans[at];
    return known?.from === span.from && known.to === span.to
      ? memo.hashes[at]!
      : spanHash(view.hash, nodes, span);
  });
  memo.spans = spans;
  memo.hashes = hashes;
  return hashes;
}

/** Proves that the tree of `endSize` entries extends the tree of `startSize` entries. */
export function consistencyProof(view: HistoryView, startSize: number, endSize: number): Uint8Array[] {
  checkProvable(view, startSize);
  checkProvable(view, endSize);
  if (startSize > endSize) {
    throw new QedError('range-reversed', `The range from size ${startSize} to size ${endSize} is reversed.`);
  }
  return spanHashes(view, consistencySpans(startSize, endSize));
}

/** The 137 bytes of one entry. The caller must not write to them. */
export function entryAt(view: HistoryView, version: number): Uint8Array {
  checkVersion(view, version);
  const bundle = Math.floor(version / TILE_WIDTH);
  const read = (): Uint8Array => bundleEntries(view, bundle);
  const isFull = bundle < edgeTile(view.history.size, 0);
  if (isFull && view.reader.entries) return view.reader.entries(version, version + 1);
  const entries = isFull && view.cache ? view.cache.peekOrLoad(cacheKey(TILE_LEVELS, bundle), read) : read();
  const at = (version - bundle * TILE_WIDTH) * ENTRY_BYTES;
  return entries.subarray(at, at + ENTRY_BYTES);
}

/** Lazily reads the entries in [from, to), in runs of at most 256. */
export function entryRuns(view: HistoryView, from: number, to: number): Iterable<EntryRun> {
  checkPosition('version', from);
  checkSize(view, to);
  if (from > to) throw new QedError('range-reversed', `The range from ${from} to ${to} is reversed.`);
  return runs(view, from, to);
}

function* runs(view: HistoryView, from: number, to: number): Generator<EntryRun> {
  for (let at = from; at < to;) {
    const first = at - (at % TILE_WIDTH);
    const entries = bundleEntries(view, first / TILE_WIDTH);
    const run = entries.subarray((at - first) * ENTRY_BYTES, (to - first) * ENTRY_BYTES);
    yield { first: at, entries: run };
    at += run.length / ENTRY_BYTES;
  }
}

/**
 * All entries of a bundle that exist in this view. The caller must not write to them. The bundle
 * must have at least one entry.
 */
export function bundleEntries({ history, reader }: HistoryView, bundle: number): Uint8Array {
  if (bundle === edgeTile(history.size, 0)) return growingEntries(history);
  if (reader.entries) return reader.entries(bundle * TILE_WIDTH, (bundle + 1) * TILE_WIDTH);
  return readStored(reader, bundleKey(bundle), BUNDLE_BYTES);
}

type Nodes = (subtree: Subtree) => Uint8Array;

const isStored = (tile: Uint8Array): boolean => tile.length === STORED_TILE_BYTES;

/**
 * Reads a full tile. A full tile is cached as it is stored, and expanded when it is read again,
 * which saves hashing from then on. In a large log most tiles are evicted first, and expanding them
 * would not pay.
 */
function fullTile({ cache, reader }: HistoryView, level: number, index: number): Uint8Array {
  const read = (): Uint8Array => readStored(reader, tileKey(level, index), STORED_TILE_BYTES);
  if (!cache) return read();
  const key = cacheKey(level, index);
  const known = cache.peek(key);
  if (!known) return cache.get(key, read);
  if (!isStored(known)) return known;
  cache.delete(key);
  return cache.get(key, () => openStoredTile(known));
}

/** Returns a function that reads nodes of the tree. */
function nodesOf(view: HistoryView): Nodes {
  const { hash, history } = view;
  /** The last full tile of each level. Consecutive nodes of a proof mostly share it. */
  const last: { readonly tile: number; readonly bytes: Uint8Array }[] = [];
  return (subtree) => {
    const { level, tile, row, position } = tilePosition(subtree);
    const growing = history.edge[level];
    assert(growing !== undefined, 'a node is above the root');
    if (tile === edgeTile(history.size, level)) return tileNode(growing, row, position);
    if (last[level]?.tile !== tile) last[level] = { tile, bytes: fullTile(view, level, tile) };
    const { bytes } = last[level];
    return (isStored(bytes) ? storedTileNode : fullTileNode)(hash, bytes, row, position);
  };
}

function spanHashes(view: HistoryView, spans: readonly Span[]): Uint8Array[] {
  const nodes = nodesOf(view);
  return spans.map((span) => spanHash(view.hash, nodes, span));
}

/** The hash of a span, computed from its perfect subtrees, from right to left. */
function spanHash(hash: Hash, nodes: Nodes, span: Span): Uint8Array {
  const subtrees = subtreesOf(span);
  // Most spans are one perfect subtree.
  if (subtrees.length === 1) return nodes(subtrees[0]!);
  return subtrees.map(nodes).reduceRight((right, left) => nodeHash(hash, left, right));
}

function checkSize({ history }: HistoryView, size: number): void {
  checkPosition('size', size);
  if (size <= history.size) return;
  throw new QedError('version-unknown', `The log has ${history.size} entries, not ${size} yet.`);
}

function checkProvable(view: HistoryView, size: number): void {
  checkPosition('size', size);
  if (view.history.size === 0 || size === 0) {
    throw new QedError('log-empty', 'Cannot build a proof for an empty log.');
  }
  checkSize(view, size);
}

function checkVersion({ history }: HistoryView, version: number): void {
  checkPosition('version', version);
  if (version < history.size) return;
  throw new QedError('version-unknown', `The log has ${history.size} entries, so no version ${version} yet.`);
}
