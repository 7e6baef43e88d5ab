// Pure helpers for reconciling the spool with the log.
import { SECRET_BYTES } from '../../core/protocol/gateway-owner.ts';
import { canonicalJson } from '../../core/crypto/canonical.ts';
import { concat, encodeHex, encodeUtf8 } from '../../core/crypto/encoding.ts';
import { type Hash } from '../../core/crypto/hash.ts';

const SALT_SECRET = encodeUtf8('qed gateway salt secret v1\0');

/** The state of a range as reported by the log. */
export interface RangeStatus {
  /** Undefined if the range is unclaimed. */
  readonly owner: Uint8Array | undefined;
  /** The next offset. */
  readonly next: number;
  /** The number of archived entries, as the node reports it. Undefined without an archive. */
  readonly archivedSize: number | undefined;
}

export type LeaveReason =
  /** Another gateway has the range. */
  | 'taken'
  /** Two gateways run on copies of one spool: the log has other events at these offsets. */
  | 'spool-copied'
  /** The spool was rolled back: the log has events of this range that the spool lacks. */
  | 'spool-put-back'
  /** The log was rolled back: it lacks events that were proven earlier. */
  | 'log-put-back'
  /** The operator resumed delivery after a failed receipt. */
  | 'abandoned';

export const leaveReasons: Readonly<Record<LeaveReason, string>> = {
  taken: 'another gateway has it',
  'spool-copied': 'the log has other events at the offsets of this spool',
  'spool-put-back': 'this spool is older than what the log has of it',
  'log-put-back': 'the log has lost events that it had proven',
  abandoned: 'a receipt did not match its request',
};

/** Derives the secret for the salts of the events that were accepted under this nonce. */
export function saltSecretOf(hash: Hash, secret: Uint8Array, nonce: string): Uint8Array {
  return hash.digest(concat(SALT_SECRET, secret, encodeUtf8(nonce))).slice(0, SECRET_BYTES);
}

/** The notice logged instead of a rejected event. */
export function rejectionNotice(eventDigest: Uint8Array, offset: number, reason: string): Uint8Array {
  return encodeUtf8(canonicalJson({ refused: { eventDigest: encodeHex(eventDigest), offset, reason } }));
}

/** Binary search: the first offset in [from, to) for which `holds` is false, or `to`. */
export async function endOfPrefix(
  from: number,
  to: number,
  holds: (offset: number) => boolean | Promise<boolean>,
): Promise<number> {
  // Usually it holds for all.
  if (from >= to || (await holds(to - 1))) return to;
  let low = from;
  let high = to - 1;
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    if (await holds(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}
