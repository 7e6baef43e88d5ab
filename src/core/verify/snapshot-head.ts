// Adapts a signed snapshot to the head tracker.
import { type Checkpoint } from '../crypto/checkpoint.ts';
import { type Verifier } from '../crypto/vkey.ts';
import { type SignedSnapshot } from '../protocol/proofs/proof.ts';
import { checkSnapshot, type Primitives } from '../protocol/proofs/verify.ts';
import { openHead, type Head, type HeadUse } from './head.ts';
import { type TrustRoot } from './trust.ts';

export interface SnapshotHead extends Checkpoint {
  readonly note: string;
  readonly signed: SignedSnapshot;
}

export type OpenedSnapshot = Head & SnapshotHead;

/** Like `openHead`, and verifies the snapshot against the head. */
export function openSnapshot(
  trust: TrustRoot,
  signed: SignedSnapshot,
  use: HeadUse,
  { hash, verify }: Primitives,
): OpenedSnapshot {
  const head = openHead(trust, signed.checkpoint, use, verify);
  checkSnapshot(signed, head, hash);
  return { ...head, signed };
}

/** The head of a snapshot, which must have passed `checkSignedSnapshot`. */
export function headOf(log: Verifier, signed: SignedSnapshot): SnapshotHead {
  const { version, historyDigest } = signed.snapshot;
  return { origin: log.name, size: version + 1, root: historyDigest, note: signed.checkpoint, signed };
}
