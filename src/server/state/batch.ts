// The input of the balloon, and the rules that every batch must satisfy.
import { QedError } from '../../core/base/errors.ts';
import { equalBytes, isSize } from '../../core/crypto/encoding.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { BATCH_EVENTS_MAX } from '../../core/protocol/limits.ts';
import { type Snapshot } from '../../core/protocol/proofs/proof.ts';
import { decodeEntry, encodeEntries, ENTRY_BYTES, type Entry } from '../../core/trees/history/entry.ts';
import { type HeaderRun } from './chains/label-index.ts';

/** The part of a record in the replicated log that matters to the balloon. */
export interface Batch {
  /** Index in the replicated log. Strictly increasing, possibly with gaps. */
  readonly index: number;
  /** Milliseconds since 1970. Never less than in the batch before. */
  readonly time: number;
  /** At least one digest of 32 bytes, concatenated. */
  readonly eventDigests: Uint8Array;
  /** Well formed, and all of one kind. Planning overwrites their links. */
  readonly headers: HeaderRun;
}

/** A batch whose entries are already encoded. */
export interface EncodedBatch {
  readonly index: number;
  readonly entries: Uint8Array;
  readonly headers: readonly Uint8Array[];
}

/** The previous batch and its last entry. */
export type LastBatch = Pick<Batch, 'index' | 'time'> & Pick<Snapshot, 'version'>;

export const NO_BATCH = { time: 0, version: -1 };

export function checkBatch({ index, time, eventDigests }: Omit<Batch, 'headers'>, last: LastBatch): void {
  const count = eventDigests.length / DIGEST_BYTES;
  if (count === 0) throw new QedError('batch-empty', 'the batch has no events');
  if (!Number.isInteger(count))
    throw new QedError(
      'digest-malformed',
      `event digests of ${eventDigests.length} bytes: length must be a multiple of 32`,
    );
  if (count > BATCH_EVENTS_MAX)
    throw new QedError(
      'batch-too-large',
      `a batch of ${count} events exceeds the limit of ${BATCH_EVENTS_MAX}`,
    );
  if (!isSize(index) || index <= last.index)
    throw new QedError('record-out-of-order', `record ${index} does not follow record ${last.index}`);
  if (!isSize(time) || time < last.time)
    throw new QedError(
      'time-backwards',
      `record ${index} has timestamp ${time}, before the previous batch at ${last.time}`,
    );
}

/** Throws unless there is one header for each entry, and a system event is alone. */
export function lastEntryOf({ entries, headers }: EncodedBatch): Entry {
  const entry =
    entries.length === headers.length * ENTRY_BYTES && decodeEntry(entries.subarray(-ENTRY_BYTES));
  if (entry && (entry.kind === KIND.client || headers.length === 1)) return entry;
  throw new QedError('proof-malformed', 'cannot import batch: its entries or headers are malformed');
}

/** Checks consecutive batches against the digests of all their events and headers. */
export function checkEncoded(
  batches: readonly EncodedBatch[],
  all: { readonly eventDigests: Uint8Array; readonly headerDigests: Uint8Array },
  last: LastBatch,
): void {
  let before = last;
  let from = 0;
  for (const batch of batches) {
    const { index, entries, headers } = batch;
    const entry = lastEntryOf(batch);
    const to = from + headers.length * DIGEST_BYTES;
    const eventDigests = all.eventDigests.subarray(from, to);
    const headerDigests = all.headerDigests.subarray(from, to);
    checkBatch({ index, time: entry.time, eventDigests }, before);
    if (!equalBytes(encodeEntries({ ...entry, eventDigests, headerDigests }), entries)) {
      const reason = 'its entries do not match each other or their headers';
      throw new QedError(
        'proof-malformed',
        `cannot import the batch from version ${before.version + 1}: ${reason}`,
      );
    }
    before = { index, time: entry.time, version: before.version + headers.length };
    from = to;
  }
}
