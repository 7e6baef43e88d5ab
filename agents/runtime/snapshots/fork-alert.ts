// Builds the alert for two inconsistent snapshots: `tampering` if the evidence is conclusive,
// otherwise `inconsistent`. All forks share one alert subject, because a forked log keeps signing.
import { type Evidence } from '../../../src/core/verify/evidence/evidence.ts';
import { type Verifier } from '../../../src/core/crypto/vkey.ts';
import { type AlertInput } from '../alerts/alerts.ts';
import { type Contradiction } from './snapshot-index.ts';
import { forkEvidence } from '../../../src/core/verify/relate.ts';
import { headOf } from '../../../src/core/verify/snapshot-head.ts';

/** The evidence can be checked with the two checkpoints and the vkey alone. */
export function conflictAlert(log: Verifier, { known, other }: Contradiction): AlertInput {
  return forkAlert(log, forkEvidence(log, headOf(log, known), headOf(log, other)), [known.snapshot.version]);
}

export function forkAlert(log: Verifier, evidence: Evidence, versions: readonly number[]): AlertInput {
  const alert = { subject: 'history', code: 'consistency-mismatch', evidence } as const;
  const where = `version ${[...new Set(versions)].join(' and ')}`;
  if (evidence.kind === 'split-view' || (evidence.kind === 'inconsistent' && evidence.startRoot !== null)) {
    const message = `${log.name} has signed two histories, as the evidence proves: ${where}`;
    return { ...alert, kind: 'tampering', message };
  }
  const message = `cannot verify that the snapshots of ${log.name} at ${where} are consistent: its nodes return invalid proofs`;
  return { ...alert, kind: 'inconsistent', message };
}
