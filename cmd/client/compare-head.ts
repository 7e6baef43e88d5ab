// Compares a verified file with the stored head of its log, as far as that needs no proof.
import { QedError } from '../../src/core/base/errors.ts';
import { parseCheckpoint, type Checkpoint } from '../../src/core/crypto/checkpoint.ts';
import { parseNote } from '../../src/core/crypto/note.ts';
import { parseSignedSnapshot } from '../../src/core/protocol/proofs/proof.ts';
import { cutOf, relate } from '../../src/core/verify/relate.ts';
import { keysOf, type TrustRoot } from '../../src/core/verify/trust.ts';
import { type Caveat } from '../../src/core/verify/caveats.ts';

/** Throws if the file contradicts the head. Returns what could not be checked. */
export function compareWithHead(
  heads: readonly Checkpoint[],
  stored: unknown,
  trust: TrustRoot,
): readonly Caveat[] {
  if (stored === undefined) return [];
  const head = parseCheckpoint(parseNote(parseSignedSnapshot(stored).checkpoint).text);
  const relations = heads
    .filter(({ size }) => size === head.size)
    // Either of the two can be from before a recovery.
    .map((file) => (cutOf(trust, file) ? relate(trust, file, head) : relate(trust, head, file)).kind);
  // The head may have moved to a later key, after a loss that this trust file does not declare yet.
  if (relations.includes('forked') && keysOf(trust).some(({ name }) => name === head.origin))
    throw new QedError(
      'consistency-mismatch',
      `the file's checkpoint of size ${head.size} contradicts the stored head`,
      { hint: 'Keep the file and the stored head as evidence of the fork.' },
    );
  return relations.includes('extends') ? [] : ['stored-head'];
}
