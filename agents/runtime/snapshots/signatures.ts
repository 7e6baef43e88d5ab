// Checks and trims the signatures of a snapshot.
import { formatNote, parseNote } from '../../../src/core/crypto/note.ts';
import { type Verifier } from '../../../src/core/crypto/vkey.ts';
import { formatLine, SNAPSHOT_BYTES_MAX } from '../../../src/server/gossip/snapshots.ts';
import { type SignedSnapshot } from '../../../src/core/protocol/proofs/proof.ts';
import { checkSignedSnapshot, type Primitives } from '../../../src/core/protocol/proofs/verify.ts';
import { QedError } from '../../../src/core/base/errors.ts';
import { remoteError } from '../log/log-client.ts';

/** The origin that a snapshot claims. */
export function originOf({ checkpoint }: SignedSnapshot): string {
  return checkpoint.split('\n', 1)[0]!;
}

/** A recovery reuses lost versions, so two origins in one place would look like a fork. */
export function requireOrigin(place: string, held: string, origin: string): void {
  if (held === origin) return;
  throw new QedError(
    'trust-outdated',
    `${place} belongs to ${held}, not ${origin}; use the current trust file, and a new store or sink for each origin`,
  );
}

export function isSignedBy(signed: SignedSnapshot, log: Verifier, primitives: Primitives): boolean {
  try {
    checkSignedSnapshot(signed, { log }, primitives);
    return true;
  } catch (error) {
    remoteError(error);
    return false;
  }
}

/**
 * Reduces an oversized snapshot to the signature of the log, which must be verified. Anyone
 * can append signature lines, and a store that rejects the snapshot would block all later ones.
 */
export function withoutPadding(signed: SignedSnapshot, log: Verifier): SignedSnapshot {
  if (Buffer.byteLength(formatLine(signed)) <= SNAPSHOT_BYTES_MAX) return signed;
  const { text, signatures } = parseNote(signed.checkpoint);
  const own = signatures.filter(({ name, id }) => name === log.name && id === log.id);
  return { ...signed, checkpoint: formatNote(text, own.slice(0, 1)) };
}
