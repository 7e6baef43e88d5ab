// Compares a verified file with the stored head of its log, as far as that needs no proof.
import { QedError } from '../../src/base/errors.ts';
import { parseCheckpoint, type Checkpoint } from '../../src/crypto/checkpoint.ts';
import { equalBytes } from '../../src/crypto/encoding.ts';
import { parseNote } from '../../src/crypto/note.ts';
import { parseSignedSnapshot } from '../../src/protocol/proofs/proof.ts';

/** Throws if the file contradicts the head. Returns what could not be checked. */
export function compareWithHead(heads: readonly Checkpoint[], stored: unknown): readonly string[] {
  if (stored === undefined) return [];
  const head = parseCheckpoint(parseNote(parseSignedSnapshot(stored).checkpoint).text);
  const peers = heads.filter(({ size }) => size === head.size);
  // Under another origin, the versions may have been lost and reused.
  if (peers.some(({ origin, root }) => origin === head.origin && !equalBytes(root, head.root)))
    throw new QedError(
      'consistency-mismatch',
      `the file's checkpoint of size ${head.size} contradicts the stored head`,
      { hint: 'Keep the file and the stored head as evidence of the fork.' },
    );
  return peers.some(({ root }) => equalBytes(root, head.root)) ? [] : ['consistency with the stored head'];
}
