// Compares the history on a disk with that in an archive.
import { parseCheckpoint } from '../../../core/crypto/checkpoint.ts';
import { nativeHash as hash } from '../../../core/crypto/hash-node.ts';
import { parseNote } from '../../../core/crypto/note.ts';
import { openTree } from '../../replay/tile-reader.ts';
import { type Files } from '../../storage/archive-files.ts';
import { relationOf, type LocalTree } from '../safety/fork-guard.ts';

/**
 * How a disk stands to an archive.
 * - `level`: both have the same events.
 * - `behind`: the archive has all events of the disk, and more.
 * - `ahead`: the disk has all events of the archive, and more.
 * - `forked`: each has events that the other lacks.
 */
export type Standing = 'level' | 'behind' | 'ahead' | 'forked';

/** `note` is the archive's checkpoint, which the caller has authenticated. */
export async function standingOf(disk: LocalTree, files: Files, note: string): Promise<Standing> {
  const checkpoint = parseCheckpoint(parseNote(note).text);
  if (checkpoint.size <= disk.size) {
    if (checkpoint.size > 0 && (await relationOf(checkpoint, disk)) === 'forked') return 'forked';
    return checkpoint.size < disk.size ? 'ahead' : 'level';
  }
  if (disk.size === 0) return 'behind';
  const head = { size: disk.size, root: await disk.rootAt(disk.size) };
  const archive = await openTree({ files, hash, checkpoint });
  return (await relationOf(head, archive)) === 'forked' ? 'forked' : 'behind';
}
