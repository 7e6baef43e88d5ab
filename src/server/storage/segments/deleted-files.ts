// Finds the files that someone has deleted. The index names a file only once the file is durable,
// and a rewrite or an eviction deletes a file only after the index has dropped it. So no crash,
// purge or expiry leaves a named file absent. The search is synchronous, so none can overtake it.
import { DamageError, type Damage } from '../sealed/damage.ts';
import { type Block, type VersionRange } from '../sealed/object.ts';
import { type Entries } from './entries.ts';
import { type PayloadFiles } from './payload-files.ts';
import { filesOf, type SealedFiles } from './sealed-files.ts';
import { type SegmentFiles } from './types.ts';

interface Parts {
  readonly files: SegmentFiles;
  readonly sealed: SealedFiles;
  readonly entries: Entries;
  readonly payloadFiles: PayloadFiles;
}

/** Returns one error for each deleted file that starts in the range. */
export function findDeleted(
  { files, sealed, entries, payloadFiles }: Parts,
  range: VersionRange,
): DamageError[] {
  const isInRange = ({ first }: VersionRange): boolean => first >= range.first && first < range.end;
  // Opening and flushing create an unsealed file again, with zeros in place of its lost blocks.
  const isGone = ({ name, length }: Block<unknown>): boolean =>
    !files.exists(name) || files.readSync(name, 0, length)?.every((byte) => byte === 0) === true;
  const deleted: Damage[] = [
    ...sealed
      .all()
      .filter(isInRange)
      .flatMap(filesOf)
      .filter(({ name }) => !files.exists(name))
      .map(({ name, descriptor }) => ({ ...descriptor, name })),
    ...[...entries.firstBlocks().filter(isInRange), ...payloadFiles.firstBlocks(range)].filter(isGone),
  ];
  return deleted.map((file) => new DamageError({ ...file, tampering: 'deleted' }, 'the file was deleted'));
}
