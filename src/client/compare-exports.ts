// Compares exports with each other offline, with the verifier of src/core/verify/saved/exports.
import { loadAlgorithms } from '../core/crypto/policy.ts';
import { PORTABLE, type Primitives } from '../core/protocol/proofs/verify.ts';
import { compareSources, type ExportComparison } from '../core/verify/saved/exports/compare.ts';
import { type ExportSource } from '../core/verify/saved/exports/read-export.ts';
import { type TrustRoot } from '../core/verify/trust.ts';
import { readRequest, type FileRequest } from './verify-file.ts';

export interface CompareOptions {
  /** The trusted keys. A file that none of them has signed gives neither success nor proof. */
  readonly trusts: readonly TrustRoot[];
  /** What every file must prove by itself. */
  readonly request?: FileRequest | undefined;
  readonly primitives?: Primitives | undefined;
}

/** Give the newest file last. One that does not verify is part of the result. */
export async function compareExports(
  files: readonly ExportSource[],
  { trusts, request = {}, primitives = PORTABLE }: CompareOptions,
): Promise<ExportComparison> {
  for (const { policy } of trusts) await loadAlgorithms(policy);
  return compareSources(files, { ...readRequest(request), trusts, primitives });
}
