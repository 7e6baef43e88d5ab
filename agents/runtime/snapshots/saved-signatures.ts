// A rotation voids the old key's signatures on larger checkpoints, including those that an agent
// saved before it knew. That does not show a theft: anyone can remove the new key's signature.
import { QedError } from '../../../src/base/errors.ts';
import { formatNote, parseNote } from '../../../src/crypto/note.ts';
import { includingRetired } from '../../../src/crypto/retired-key.ts';
import { type Verifier } from '../../../src/crypto/vkey.ts';
import { formatLine, SNAPSHOT_BYTES_MAX } from '../../../src/gossip/snapshots.ts';
import { type SignedSnapshot } from '../../../src/protocol/proofs/proof.ts';
import { isCurrent, type Primitives } from '../../../src/protocol/proofs/verify.ts';
import { classifyFailure } from '../log/log-client.ts';
import { type AlertInput } from '../alerts/alerts.ts';

/** `invalid` includes a signature that a rotation has voided. */
export function signatureOf(
  signed: SignedSnapshot,
  log: Verifier,
  primitives: Primitives,
): 'current' | 'retired' | 'invalid' {
  try {
    return isCurrent(signed, log, primitives) ? 'current' : 'retired';
  } catch (error) {
    classifyFailure(error);
    return 'invalid';
  }
}

/**
 * Reduces an oversized snapshot to the signature of the current key, which must be verified. Anyone
 * can append signature lines, and a store that rejects the snapshot would block all later ones.
 */
export function withoutPadding(signed: SignedSnapshot, log: Verifier): SignedSnapshot {
  if (Buffer.byteLength(formatLine(signed)) <= SNAPSHOT_BYTES_MAX) return signed;
  const { text, signatures } = parseNote(signed.checkpoint);
  const own = signatures.filter(({ name, id }) => name === log.name && id === log.id);
  return { ...signed, checkpoint: formatNote(text, own.slice(0, 1)) };
}

/**
 * Verifies the agent's own latest state with any key that the log has had. It only restricts what
 * is accepted next: that must be signed by the current key, and extend it.
 */
export function openOwnState<Result>(log: Verifier, open: (key: Verifier) => Result): Result {
  try {
    return open(includingRetired(log));
  } catch (error) {
    for (const { verifier } of log.earlier ?? []) {
      try {
        return open(verifier);
      } catch (other) {
        if (!(other instanceof QedError)) throw other;
      }
    }
    throw error;
  }
}

export function voidedAlert(log: Verifier, version: number): AlertInput {
  const message = `a retired key of ${log.name} signed version ${version}, which is after its rotation`;
  return { kind: 'inconsistent', subject: 'retired key', code: 'retired-key-misused', message };
}
