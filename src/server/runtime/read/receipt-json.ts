// The responses to appends.
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { formatIncremental } from '../../../core/protocol/proofs/proof.ts';
import { formatReceipt, type Receipt } from '../../../core/protocol/proofs/receipt.ts';
import { versionsFrom } from '../../state/payloads.ts';
import { type Added } from '../write/proposer.ts';
import { type Proven, type Reader } from './reader.ts';
import { withSnapshot } from './snapshot-signer.ts';

/** Loads what a receipt needs: the events of a retry may be old. */
export function loadReceipt<Result>(
  reader: Reader,
  added: Omit<Added, 'kind'>,
  read: () => Result,
): Promise<Result> {
  return reader.load([...versionsFrom(added.versionFirst, added.count), added.snapshotVersion], read);
}

export function singleReceiptJson(reader: Reader, added: Added, eventDigest: Uint8Array): string {
  return withReceipt(
    { eventDigest: encodeHex(eventDigest), version: added.versionFirst },
    reader.receipt(added),
  );
}

export function bulkReceiptJson(reader: Reader, added: Omit<Added, 'kind'>): string {
  const versions = [added.versionFirst, added.versionFirst + added.count - 1];
  return withReceipt({ versions }, reader.receipt(added));
}

function withReceipt(fields: object, { proof, signed }: Proven<Receipt>): string {
  return withSnapshot({ ...fields, receipt: formatReceipt(proof) }, signed);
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
