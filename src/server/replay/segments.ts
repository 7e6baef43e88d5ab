// Fetches a run of entries and splits it into whole batches: maximal runs of equal index digest.
import { concat } from '../../core/crypto/encoding.ts';
import { BATCH_EVENTS_MAX } from '../../core/protocol/limits.ts';
import { ENTRY_BYTES, sharedEntries } from '../../core/trees/history/entry.ts';
import { type LogSource, type SignedHead } from './log-source.ts';

export interface ReplayBatch {
  readonly versionFirst: number;
  readonly entries: Uint8Array;
}

export interface Segment {
  readonly from: number;
  readonly to: number;
  readonly entries: Uint8Array;
  readonly batches: readonly ReplayBatch[];
  /** Entries fetched beyond `to`: a batch that may be incomplete. */
  readonly rest: Uint8Array;
  readonly head: SignedHead;
  /** Consistency proof from `to` to the head. */
  readonly proof: readonly Uint8Array[];
}

/** `carried` is the `rest` of the previous segment. */
export async function fetchSegment(
  source: LogSource,
  segmentEntries: number,
  from: number,
  carried: Uint8Array = new Uint8Array(0),
): Promise<Segment> {
  const start = from + carried.length / ENTRY_BYTES;
  const { head } = source;
  const end = Math.min(head.size, start + segmentEntries);
  const fetched = concat(carried, await source.entries(start, end));
  const batches: ReplayBatch[] = [];
  let to = from;
  while (to < end) {
    // One entry beyond the maximum shows that a batch is too large.
    const next = to + sharedEntries(fetched, to - from, BATCH_EVENTS_MAX + 1);
    if (next === end && end < head.size) break;
    const entries = fetched.subarray((to - from) * ENTRY_BYTES, (next - from) * ENTRY_BYTES);
    batches.push({ versionFirst: to, entries });
    to = next;
  }
  const entries = fetched.subarray(0, (to - from) * ENTRY_BYTES);
  const rest = fetched.subarray(entries.length);
  const proof = to < head.size ? await source.consistency(to) : [];
  return { from, to, entries, batches, rest, head, proof };
}

/** The size of the log after the batch. */
export function endOf({ versionFirst, entries }: ReplayBatch): number {
  return versionFirst + entries.length / ENTRY_BYTES;
}

/** Up to `countMax` fetched entries from a version of the segment on. */
export function entriesOf({ from, entries, rest }: Segment, version: number, countMax: number): Uint8Array {
  const own = entries.subarray((version - from) * ENTRY_BYTES, (version - from + countMax) * ENTRY_BYTES);
  return concat(own, rest.subarray(0, countMax * ENTRY_BYTES - own.length));
}
