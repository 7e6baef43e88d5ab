// Finds the newest tree of an archive or log, which may have grown beyond the one being verified.
import { QedError } from '../../core/base/errors.ts';
import { openCheckpoint } from '../../core/crypto/checkpoint.ts';
import { nativeVerify } from '../../core/crypto/ed25519-node.ts';
import { equalBytes } from '../../core/crypto/encoding.ts';
import { type Hash } from '../../core/crypto/hash.ts';
import { type Verifier } from '../../core/crypto/vkey.ts';
import { openTree, type Tree } from '../replay/tile-reader.ts';
import { type Files } from '../storage/archive-files.ts';
import { readNote } from './signed-notes.ts';

/** Returns `tree` itself unless a signed, readable tree extends it and contains `version`. */
export async function openNewestTree(
  { files, log, hash }: { readonly files: Files; readonly log: Verifier; readonly hash: Hash },
  tree: Tree,
  version = tree.size,
): Promise<Tree> {
  try {
    const checkpoint = openCheckpoint((await readNote(files)) ?? '', log, nativeVerify);
    if (checkpoint.size <= Math.max(tree.size, version)) return tree;
    const newer = await openTree({ files, hash, checkpoint });
    if (equalBytes(await newer.rootAt(tree.size), tree.root)) return newer;
  } catch (error) {
    if (!(error instanceof QedError) || error.kind === 'bug') throw error;
  }
  return tree;
}
