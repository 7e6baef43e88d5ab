// Replays from tiles in a directory, in an object store or over HTTP.
import { concatAll } from '../../core/crypto/encoding.ts';
import { ENTRY_BYTES } from '../../core/trees/history/entry.ts';
import { TILE_WIDTH } from '../../core/trees/history/position.ts';
import { type LogSource } from './log-source.ts';
import { type Tree } from './tile-reader.ts';

export interface TileSourceOptions extends Pick<LogSource, 'headers' | 'payloads'> {
  /** A tree that extends the replayed one, if possible to this version. */
  readonly newestTree?: ((version: number) => Promise<Tree>) | undefined;
}

/** `note` is the checkpoint that `tree` was verified against. */
export function tileSource(
  tree: Tree,
  note: string,
  { newestTree, ...readers }: TileSourceOptions = {},
): LogSource {
  let newest = tree;
  const { size, root, consistency } = tree;
  return {
    head: { size, root, note },
    tree,
    consistency,
    entries: (from, to) => readEntries(tree, from, to),
    ...readers,
    async provenEntry(version) {
      if (version >= newest.size && newestTree) newest = await newestTree(version);
      return version < newest.size ? readEntries(newest, version, version + 1) : undefined;
    },
  };
}

/** The entries in [from, to), concatenated. */
export async function readEntries(tree: Tree, from: number, to: number): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  for await (const { name, entries } of tree.bundles(Math.floor(from / TILE_WIDTH), to)) {
    const start = name.index * TILE_WIDTH;
    parts.push(entries.subarray(Math.max(0, from - start) * ENTRY_BYTES, (to - start) * ENTRY_BYTES));
  }
  return concatAll(parts);
}
