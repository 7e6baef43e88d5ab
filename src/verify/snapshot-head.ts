// Adapts a signed snapshot to the head tracker.
import { type Checkpoint } from '../crypto/checkpoint.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { type SignedSnapshot } from '../protocol/proofs/proof.ts';

export interface SnapshotHead extends Checkpoint {
  readonly signed: SignedSnapshot;
}

/** The snapshot must have passed `checkSignedSnapshot`. */
export function headOf(log: Verifier, signed: SignedSnapshot): SnapshotHead {
  const { version, historyDigest } = signed.snapshot;
  return { origin: log.name, size: version + 1, root: historyDigest, signed };
}
