// Finds out whether an archive has gained an erasure since a copy of it was made.
import { QedError } from '../../core/base/errors.ts';
import { type Checkpoint } from '../../core/crypto/checkpoint.ts';
import { equalBytes } from '../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { openTree, type Tree } from '../replay/tile-reader.ts';
import { type Files } from '../storage/archive-files.ts';
import { GapError } from '../storage/sealed/gaps.ts';
import { ENTRY_BYTES, ENTRY_KIND_AT } from '../../core/trees/history/entry.ts';
import { TILE_WIDTH } from '../../core/trees/history/position.ts';
import { type TrustRoot } from '../../core/verify/trust.ts';
import { readHead } from './signed-notes.ts';

/**
 * Returns a function that reads the entries that are new since its last call. It resolves with true
 * if an erasure may follow `copied`, and rejects if the archive is unreadable or rewritten.
 */
export function watchErasures(
  files: Files,
  trust: TrustRoot,
  copied: Pick<Checkpoint, 'size' | 'root'>,
): () => Promise<boolean> {
  let checked = copied;
  return async () => {
    const head = await readHead(files, trust, 'saved');
    if (equalBytes(head.root, checked.root)) return false;
    try {
      const tree = await openTree({ files, hash, checkpoint: head });
      if (tree.size < checked.size || !equalBytes(await tree.rootAt(checked.size), checked.root))
        throw new QedError(
          'consistency-mismatch',
          `${files.name} no longer has its first ${checked.size} entries`,
          {
            hint: 'If the archive was replaced on purpose, restart this command.',
          },
        );
      if (await hasErasure(tree, checked.size)) return true;
    } catch (error) {
      // A lost entry may have been an erasure.
      if (error instanceof GapError) return true;
      throw error;
    }
    checked = head;
    return false;
  };
}

async function hasErasure(tree: Tree, from: number): Promise<boolean> {
  for await (const { name, entries } of tree.bundles(Math.floor(from / TILE_WIDTH))) {
    const first = name.index * TILE_WIDTH;
    for (let slot = Math.max(0, from - first); slot < name.width; slot++)
      if (entries[slot * ENTRY_BYTES + ENTRY_KIND_AT] === KIND.erasure) return true;
  }
  return false;
}
