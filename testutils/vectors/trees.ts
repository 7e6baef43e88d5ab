// Reads trees.json, which `npm run generate vectors` writes.
import { readFileSync } from 'node:fs';
import { type MembershipProofJson, type SnapshotJson } from '../../src/core/protocol/proofs/proof.ts';
import { type ListJson } from '../fixtures/responses.ts';

export interface TreeVectors {
  about: string;
  emptyHyperDigest: string;
  emptyHistoryDigest: string;
  batches: { digests: string[]; headerDigests: string[]; time: number; snapshot: SnapshotJson }[];
  membership: {
    why: string;
    eventDigest: string;
    proof: MembershipProofJson;
    snapshot: SnapshotJson;
    holds: boolean;
  }[];
  inclusion: { index: number; size: number; root: string; proof: string[] }[];
  consistency: { start: number; end: number; startDigest: string; endDigest: string; hashes: string[] }[];
  hyper: { key: string; version: number; root: string }[];
  /** With the detail `entries`. */
  lists?: {
    why: string;
    from: number;
    limit: number;
    proof: Omit<ListJson, 'signedSnapshot'>;
    snapshot: SnapshotJson;
    holds: boolean;
  }[];
}

export const OWN_VECTORS = new URL('./trees.json', import.meta.url).pathname;

/** Tree hashing cases of an independent implementation, if QED_VECTORS names such a file. */
export function independentVectors(): Pick<TreeVectors, 'hyper' | 'consistency'> | undefined {
  const path = process.env['QED_VECTORS'];
  return path ? readVectors(path) : undefined;
}

export function readVectors(path: string): TreeVectors {
  return JSON.parse(readFileSync(path, 'utf8')) as TreeVectors;
}
