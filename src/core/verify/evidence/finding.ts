// What the verifiers of all kinds of evidence share.
import { QedError } from '../../base/errors.ts';
import { type Checkpoint } from '../../crypto/checkpoint.ts';
import { type Primitives, type Trust } from '../../protocol/proofs/verify.ts';
import { type RawEntry } from './evidence.ts';
import { type Hash } from '../../crypto/hash.ts';
import { checkInclusion } from '../../trees/history/verify.ts';
import { leafHash } from '../../trees/history/merkle.ts';
import { decodeEntry, type Entry } from '../../trees/history/entry.ts';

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

export function checkEntry(
  hash: Hash,
  { version, entry, history }: RawEntry,
  { size, root }: Pick<Checkpoint, 'size' | 'root'>,
): void {
  if (!checkInclusion(hash, leafHash(hash, entry), version, size, history, root))
    throw new QedError('history-mismatch', `the entry of version ${version} is not under the signed root`);
}

export function readEntry(bytes: Uint8Array): Entry {
  const entry = decodeEntry(bytes);
  if (!entry) throw new QedError('proof-malformed', 'an entry has a time of 2^53 or more');
  return entry;
}
