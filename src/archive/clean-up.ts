// Removes the files of an archive that no reader needs.
import { openCheckpoint } from '../crypto/checkpoint.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { openTree, widthAt } from '../replay/tile-reader.ts';
import { type WritableFiles } from '../storage/archive-files.ts';
import { TILE_WIDTH } from '../trees/history/position.ts';
import { parseTilePath } from '../trees/history/tlog-tiles.ts';
import { checkArchiveFormat } from './format-file.ts';
import { CHECKPOINT, readNote } from './signed-notes.ts';

/**
 * Removes partial tiles superseded by wider or full ones. Safe during archiving, because archivers
 * only write wider tiles. The wider tile is verified first: a partial one may be the last copy.
 */
export async function cleanUp(files: WritableFiles, log: Verifier, now: number): Promise<number> {
  await checkArchiveFormat(files);
  const note = await readNote(files, CHECKPOINT);
  let removed = await files.removeTemporary(now);
  if (note === undefined) return removed;
  const tree = await openTree({ files, hash, checkpoint: openCheckpoint(note, log, nativeVerify) });
  let verified = '';
  for await (const path of files.list('tile/')) {
    const tile = parseTilePath(path);
    if (!tile || tile.width === TILE_WIDTH) continue;
    const { level, index, width } = tile;
    if (width >= widthAt(tree.size, level === 'entries' ? 0 : level, index)) continue;
    if (verified !== `${level}/${index}`)
      await (level === 'entries' ? tree.bundle(index) : tree.hashes(level, index));
    verified = `${level}/${index}`;
    await files.remove(path);
    removed += 1;
  }
  return removed;
}
