// The cosigners of a published checkpoint.
import { looksLikeCosignature, parseNote } from '../../core/crypto/note.ts';
import { openCosignatures } from '../../core/crypto/checkpoint.ts';
import { readU64 } from '../../core/crypto/encoding.ts';
import { openHead } from '../../core/verify/head.ts';
import { type TrustRoot } from '../../core/verify/trust.ts';

export interface CosignatureStatus {
  readonly name: string;
  /** Unix milliseconds, by the cosigner's clock. */
  readonly time: number;
  /** False if the policy does not have the cosigner's key. */
  readonly isChecked: boolean;
}

export interface Published {
  readonly size: number;
  readonly root: Uint8Array;
  /** Cosignatures, latest first. */
  readonly vouching: readonly CosignatureStatus[];
}

/**
 * Verifies the latest published checkpoint. Throws on an invalid signature. Only the policy has
 * cosigner keys, because a node can report its own key under any name.
 */
export function readPublished(note: string, trust: TrustRoot): Published {
  const { size, root } = openHead(trust, note, 'live');
  const cosigners = (trust.policy?.witnesses ?? []).map(({ verifier }) => verifier);
  const checked = openCosignatures(note, cosigners).map(({ name, time }) => ({
    name,
    time: time * 1000,
    isChecked: true,
  }));
  const others = parseNote(note)
    .signatures.filter(looksLikeCosignature)
    .filter(({ name, id }) => !cosigners.some((one) => one.name === name && one.id === id))
    .map(({ name, signature }) => ({ name, time: (readU64(signature) ?? 0) * 1000, isChecked: false }));
  return { size, root, vouching: [...checked, ...others].sort((one, other) => other.time - one.time) };
}
