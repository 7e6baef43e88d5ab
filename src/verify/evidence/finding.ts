// What the verifiers of all kinds of evidence share.
import { QedError } from '../../base/errors.ts';
import { type Checkpoint } from '../../crypto/checkpoint.ts';
import { type Primitives, type Trust } from '../../protocol/proofs/verify.ts';

export interface VerifyContext extends Primitives {
  readonly trust: Pick<Trust, 'log'>;
  readonly open: (note: string) => Checkpoint;
}

export interface Finding {
  /** True if the log's signatures alone prove the claim; false if the reporter must be trusted. */
  readonly conclusive: boolean;
  /** A one-sentence summary. */
  readonly statement: string;
}

export function conclusive(statement: string): Finding {
  return { conclusive: true, statement };
}

export function inconclusive(statement: string): Finding {
  return { conclusive: false, statement };
}

export function voidEvidence(reason: string): QedError {
  return new QedError('evidence-void', `the evidence proves no misbehaviour: ${reason}`);
}
