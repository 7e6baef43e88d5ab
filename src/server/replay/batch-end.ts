// A log signs checkpoints only at the end of a batch. One inside a batch would let it show two
// divisions of the same entries: one to those who follow it, and another to a later audit.
import { type Hash } from '../../core/crypto/hash.ts';
import { type Verifier } from '../../core/crypto/vkey.ts';
import { ENTRY_BYTES, sharedEntries } from '../../core/trees/history/entry.ts';
import { falseCheckpoint, type Evidence } from '../../core/verify/evidence/evidence.ts';
import { checkEntry } from '../../core/verify/evidence/finding.ts';
import { type LogSource, type SignedHead } from './log-source.ts';
import { type Tree } from './tile-reader.ts';

/** A signed tree. Its entries are untrusted. */
export interface SignedTree extends Pick<LogSource, 'head' | 'entries'>, Pick<Tree, 'inclusion'> {
  readonly log: Verifier;
  readonly hash: Hash;
}

/**
 * Evidence if `checkpoint` ends inside a batch of the larger tree, and undefined only if it is
 * proven to end a batch. Both must be signed by `log`.
 */
export async function proveInsideBatch(
  checkpoint: SignedHead,
  tree: SignedTree,
): Promise<Evidence | undefined> {
  const { log, hash, head } = tree;
  const first = checkpoint.size - 1;
  const pair = await tree.entries(first, first + 2);
  const entries = await Promise.all(
    [0, 1].map(async (at) => ({
      version: first + at,
      entry: pair.subarray(at * ENTRY_BYTES, (at + 1) * ENTRY_BYTES),
      history: await tree.inclusion(first + at),
    })),
  );
  for (const entry of entries) checkEntry(hash, entry, head);
  return sharedEntries(pair, 0, 2) === 2
    ? falseCheckpoint(log, checkpoint.note, head.note, entries)
    : undefined;
}
