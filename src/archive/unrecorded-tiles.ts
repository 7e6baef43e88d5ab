// An archiver writes `next` before any tile. Tiles beyond it remain if a file tool copied a live
// archive, or if only its checkpoints were rolled back. The private files then have tombstones and
// holds of those entries, which must not be applied to another history.
import { QedError } from '../base/errors.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { type Tree } from '../replay/tile-reader.ts';
import { type Files, type WritableFiles } from '../storage/archive-files.ts';
import { edgeTile, TILE_WIDTH } from '../trees/history/position.ts';
import { formatTilePath, parseTilePath } from '../trees/history/tlog-tiles.ts';
import { readLargest } from './largest-checkpoint.ts';

/** Throws if `files` has entries beyond all its checkpoints that are not in the source's tree. */
export async function checkUnrecordedTiles(
  files: WritableFiles,
  log: Verifier,
  source: Files,
  tree: Tree,
): Promise<void> {
  const readRecorded = async () => (await readLargest(files, log)).size;
  const recorded = await readRecorded();
  for (let index = edgeTile(recorded, 0); ; index++) {
    const tile = await widestTile(files, index);
    const size = index * TILE_WIDTH + (tile?.width ?? 0);
    if (!tile || size <= recorded) return;
    const isInTree =
      size <= tree.size &&
      equalBytes((await tree.hashes(0, index)).subarray(0, tile.bytes.length), tile.bytes);
    if (isInTree) continue;
    // Another archiver may have written the tile since `recorded` was read.
    if (size <= (await readRecorded())) return;
    throw new QedError(
      'archive-foreign',
      `${tile.path} of ${files.name} is beyond its checkpoints, and has entries that ${source.name} lacks`,
      {
        hint: 'The archive was rolled back, or copied while in use. Keep it, and use a source that has these entries or archive to another location.',
      },
    );
  }
}

async function widestTile(files: WritableFiles, index: number) {
  const pathOf = (width: number): string => formatTilePath({ level: 0, index, width });
  let width = TILE_WIDTH;
  let file = await files.get(pathOf(width));
  if (!file) {
    width = 0;
    for await (const path of files.list(`${pathOf(TILE_WIDTH)}.p/`))
      width = Math.max(width, parseTilePath(path)?.width ?? 0);
    if (width > 0) file = await files.get(pathOf(width));
  }
  return file && { path: pathOf(width), width, bytes: file.bytes };
}
