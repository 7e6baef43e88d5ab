// Copies the list of key rotations to an archive. A wrong list makes the whole archive unreadable,
// and a valid signature is not enough: versions are unsigned, and a retired key may be stolen.
import { rotationsJson } from '../protocol/system-events/rotation.ts';
import { type Checkpoint } from '../crypto/checkpoint.ts';
import { encodeUtf8, equalBytes } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { type LoggedRotation } from '../crypto/log-key.ts';
import { QedError } from '../base/errors.ts';
import { TILE_WIDTH } from '../trees/history/position.ts';
import { type Files, type WritableFiles } from '../storage/archive-files.ts';
import { createRotationCheck, parseRotations, readRotations, ROTATIONS } from './rotations.ts';
import { openTree } from '../replay/tile-reader.ts';

interface RotationCopyOptions {
  readonly source: Files;
  readonly files: WritableFiles;
  readonly hash: Hash;
  /** Replaces a stored list that cannot be parsed. */
  readonly repair?: boolean;
}

export interface RotationCopy {
  /** The list that the archive has after `save`. */
  readonly list: readonly LoggedRotation[];
  /** The archive has the list, and can verify what the latest key has signed. */
  readonly isSaved: () => boolean;
  /** Checks every change to the stored list against the source's entries. */
  readonly verify: (checkpoint: Checkpoint) => Promise<void>;
  /** Resolves with false if there was nothing to write. */
  readonly save: () => Promise<boolean>;
}

export async function openRotationCopy({
  source,
  files,
  hash,
  repair,
}: RotationCopyOptions): Promise<RotationCopy> {
  const file = await files.get(ROTATIONS);
  let stored: readonly LoggedRotation[] = [];
  try {
    stored = parseRotations(file);
  } catch (error) {
    if (!repair) throw error;
  }
  // Read once, because the source can return another list for each request.
  const offered = await readRotations(source);
  const changed = offered.filter((one) => versionIn(stored, one) !== one.version);
  let isSaved = changed.length === 0;
  const conflict = (): QedError =>
    new QedError(
      'archive-foreign',
      `cannot archive ${source.name}: its key rotations contradict those of ${files.name}`,
      {
        hint: 'The source may be another log, or use a stolen key. Check both with qed audit and the current vkey.',
      },
    );
  if (!isSaved && stored.some((one) => versionIn(offered, one) === undefined)) throw conflict();

  return {
    list: isSaved ? stored : offered,
    isSaved: () => isSaved,
    async verify(checkpoint) {
      if (changed.length === 0) return;
      const tree = await openTree({ files: source, hash, checkpoint });
      for (const rotation of changed) {
        // A partial archive lists rotations beyond its checkpoint. Their versions cannot be proven
        // yet, so they never replace a stored one.
        if (rotation.version < tree.size)
          createRotationCheck(
            source,
            offered,
            hash,
          )(await tree.bundle(Math.floor(rotation.version / TILE_WIDTH)));
        else if (versionIn(stored, rotation) !== undefined) throw conflict();
      }
    },
    async save() {
      if (isSaved) return false;
      const bytes = encodeUtf8(JSON.stringify(rotationsJson(offered)));
      if (!(await files.put(ROTATIONS, bytes, file ? { tag: file.tag } : 'new'))) {
        const current = await files.get(ROTATIONS);
        if (!current || !equalBytes(current.bytes, bytes))
          throw new QedError(
            'busy',
            `cannot write ${ROTATIONS} of ${files.name}: another archiver changed it`,
          );
      }
      isSaved = true;
      return true;
    },
  };
}

function versionIn(list: readonly LoggedRotation[], { event }: LoggedRotation): number | undefined {
  return list.find((one) => equalBytes(one.event, event))?.version;
}
