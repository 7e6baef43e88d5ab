// Creates signed snapshots. Signing happens outside of the replicated state, after a batch has been
// committed and applied.
import { type SignedSnapshot } from './proof.ts';

export interface CheckpointSigner {
  readonly signCheckpoint: (head: { readonly size: number; readonly root: Uint8Array }) => string;
}

/**
 * The signed snapshot of the batch that ends with `version`. Do not use it for other versions,
 * because the log never had a state that ended there.
 */
export function signSnapshot(
  balloon: { snapshotAt(version: number): Pick<SignedSnapshot, 'snapshot' | 'audit'> },
  version: number,
  signer: CheckpointSigner,
): SignedSnapshot {
  const { snapshot, audit } = balloon.snapshotAt(version);
  const checkpoint = signer.signCheckpoint({ size: version + 1, root: snapshot.historyDigest });
  return { snapshot, audit, checkpoint };
}
