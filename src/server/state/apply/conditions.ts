// The condition of an append: that no earlier entry has its event's digest. The hyper tree already
// knows that, so the check needs no state of its own, and holds however late a request arrives.
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import { blindAll } from '../../../core/protocol/tenant.ts';
import { type FinalCheck } from '../idempotency.ts';
import { type LogStorage } from '../open-storage.ts';
import { type AppendRequest } from '../request.ts';

type Log = Pick<LogStorage, 'balloon' | 'tenantOf'>;

/** The check for the next record, or undefined if none of its requests has a condition. */
export function conditionCheck(log: Log, requests: readonly AppendRequest[]): FinalCheck | undefined {
  if (!requests.some(({ ifAbsent }) => ifAbsent)) return undefined;
  // The tree does not have the earlier events of this record yet.
  const inRecord = new Set<string>();
  const isPresent = (digest: Uint8Array): boolean =>
    inRecord.has(encodeHex(digest)) || log.balloon.firstVersion(digest) !== undefined;
  return (request) => {
    const digests = entryDigests(log, request);
    if (request.ifAbsent && digests.some(isPresent)) return { kind: 'present' };
    for (const digest of digests) inRecord.add(encodeHex(digest));
    return undefined;
  };
}

/** True if the request's condition failed at `version`, which the log must have reached. */
export function conditionFailedAt(log: Log, request: AppendRequest, version: number): boolean {
  if (!request.ifAbsent) return false;
  return entryDigests(log, request).some(
    (digest) => (log.balloon.firstVersion(digest) ?? Infinity) < version,
  );
}

/** The digests of client events as entries have them: blinded for a named tenant. */
function entryDigests(
  { balloon, tenantOf }: Log,
  { eventDigests, tenants = [] }: AppendRequest,
): Uint8Array[] {
  const blinded = blindAll(balloon.view.hash, eventDigests, tenants.map(tenantOf));
  const digests: Uint8Array[] = [];
  for (let at = 0; at < blinded.length; at += DIGEST_BYTES)
    digests.push(blinded.subarray(at, at + DIGEST_BYTES));
  return digests;
}
