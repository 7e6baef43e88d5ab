// The responses to appends.
import { encodeHex } from '../../crypto/encoding.ts';
import { formatIncremental } from '../../protocol/proofs/proof.ts';
import { formatReceipt } from '../../protocol/proofs/receipt.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { type Added } from '../write/proposer.ts';
import { withSnapshot } from './snapshot-signer.ts';
import { type Reader } from './reader.ts';

/** Loads what a receipt needs: the events of a retry may be old. */
export function loadReceipt<Result>(
  reader: Reader,
  added: Omit<Added, 'kind'>,
  read: () => Result,
): Promise<Result> {
  return reader.load([...versionsFrom(added.versionFirst, added.count), added.snapshotVersion], read);
}

export function singleReceiptJson(reader: Reader, added: Added, eventDigest: Uint8Array): string {
  const { proof, signed } = reader.receipt(added);
  return withSnapshot(
    { eventDigest: encodeHex(eventDigest), version: added.versionFirst, receipt: formatReceipt(proof) },
    signed,
  );
}

export function bulkReceiptJson(reader: Reader, added: Omit<Added, 'kind'>): string {
  const { proof, signed } = reader.receipt(added);
  const versions = [added.versionFirst, added.versionFirst + added.count - 1];
  return withSnapshot({ versions, receipt: formatReceipt(proof) }, signed);
}

/**
 * Adds to a JSON object the proof that the append's snapshot extends the client's verified version.
 * If the append directly follows that version, its receipt already proves this.
 */
export function withIncremental(
  json: string,
  reader: Reader,
  added: Added,
  verified: number | undefined,
): string {
  if (verified === undefined || verified === added.versionFirst - 1 || verified >= added.snapshotVersion)
    return json;
  // An append must not depend on the bucket. The client requests the proof separately.
  if (reader.isEvicted(verified)) return json;
  const proof = formatIncremental(reader.incremental(verified, added.snapshotVersion));
  return `${json.slice(0, -1)},"incremental":${JSON.stringify(proof)}}`;
}
