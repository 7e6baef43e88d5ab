// Proves checkpoints of a retired key against the tiles of an archive or a node.
import { openCheckpoint, type Checkpoint } from '../crypto/checkpoint.ts';
import { nativeVerify } from '../crypto/ed25519-node.ts';
import { nativeHash } from '../crypto/hash-node.ts';
import { confirmRetired, type RootAt } from '../crypto/retired-key.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { QedError } from '../base/errors.ts';
import { type Files } from '../storage/archive-files.ts';
import { openTree, type Tree } from '../replay/tile-reader.ts';
import { CHECKPOINT, NEXT, readNote } from './signed-notes.ts';

/** The roots of the tree under the newest checkpoint, which the current key must have signed. */
function currentRoots(files: Files, log: Verifier): RootAt {
  async function open(): Promise<Tree | undefined> {
    const note = await readNote(files, CHECKPOINT);
    if (note === undefined) return undefined;
    const treeOf = async (signed: string): Promise<Tree> =>
      openTree({ files, hash: nativeHash, checkpoint: openCheckpoint(signed, log, nativeVerify) });
    return treeOf(note).catch(async (error: unknown) => {
      if (!(error instanceof QedError) || error.code !== 'key-retired') throw error;
      // An archiver that crashes after writing the rotations leaves a retired `checkpoint`.
      return treeOf((await readNote(files, NEXT)) ?? '').catch(() => Promise.reject(error));
    });
  }
  let opened: Promise<Tree | undefined> | undefined;
  return async (size) => {
    const tree = await (opened ??= open());
    return tree && size <= tree.size ? tree.rootAt(size) : undefined;
  };
}

/**
 * Like `currentRoots`, but first requires a checkpoint signed by the current key. Otherwise an
 * empty source, or one whose rotations were removed, would make a retired key look current.
 */
export async function requireCurrentRoots(files: Files, log: Verifier): Promise<RootAt> {
  const rootAt = currentRoots(files, log);
  const unconfirmed = (reason: string): QedError =>
    new QedError('vkey-unknown', `cannot confirm the key of ${log.name} with ${files.name}: ${reason}`, {
      hint: 'Use a node or a complete archive of this log.',
    });
  const root = await rootAt(1).catch((error: unknown) => {
    // A faulty source says nothing about the checkpoint that the caller wants to verify.
    throw error instanceof QedError && error.kind === 'verification' ? unconfirmed(error.message) : error;
  });
  if (!root) throw unconfirmed('it has no checkpoint');
  return rootAt;
}

/** Opens a checkpoint of an archive, such as a backup, that may predate a rotation. */
export function openArchivedCheckpoint(files: Files, note: string, log: Verifier): Promise<Checkpoint> {
  return confirmRetired(log, currentRoots(files, log), (key) => openCheckpoint(note, key, nativeVerify));
}
