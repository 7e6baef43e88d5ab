// The form of cosignatures.json, which record-cosignatures.ts writes.
import { readFileSync } from 'node:fs';
import { type MembershipJson } from '../../src/core/protocol/proofs/proof.ts';

export interface CosignatureCase {
  readonly why: string;
  /** A trust file. */
  readonly trust: string;
  readonly note: string;
  readonly holds: boolean;
  /** The quorum time, if the case holds. */
  readonly time?: number;
  readonly code?: string;
}

export interface CosignatureVectors {
  readonly about: string;
  /** Trust files that require the witness's key of that algorithm. */
  readonly trust: { readonly ed25519: string; readonly mlDsa: string };
  /** The membership of the event "b", under a checkpoint that has both cosignatures. */
  readonly membership: MembershipJson;
  readonly cases: readonly CosignatureCase[];
}

export const COSIGNATURES_PATH = new URL('./cosignatures.json', import.meta.url).pathname;

export function readCosignatureVectors(): CosignatureVectors {
  return JSON.parse(readFileSync(COSIGNATURES_PATH, 'utf8')) as CosignatureVectors;
}
