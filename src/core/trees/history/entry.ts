// An entry is what the history tree holds at a version. It always has 137 bytes:
//   eventDigest[32] ‖ hyperDigest[32] ‖ u64(time) ‖ indexDigest[32] ‖ headerDigest[32] ‖ kind[1]
// The entries of a batch differ only in their event and header digests.
import { copyWords, readU64, U64_BYTES, viewOf, writeU64 } from '../../base/bytes.ts';
import { DIGEST_BYTES } from '../../crypto/hash.ts';
import { assert } from '../../base/errors.ts';

export const ENTRY_HYPER_AT = DIGEST_BYTES;
export const ENTRY_TIME_AT = ENTRY_HYPER_AT + DIGEST_BYTES;
export const ENTRY_INDEX_AT = ENTRY_TIME_AT + U64_BYTES;
export const ENTRY_HEADER_AT = ENTRY_INDEX_AT + DIGEST_BYTES;
export const ENTRY_KIND_AT = ENTRY_HEADER_AT + DIGEST_BYTES;
export const ENTRY_BYTES = ENTRY_KIND_AT + 1;

interface BatchFields {
  /** The root of the hyper tree after the whole batch. */
  readonly hyperDigest: Uint8Array;
  /** Milliseconds since 1970. */
  readonly time: number;
  /** The root of the label index after the whole batch. */
  readonly indexDigest: Uint8Array;
  /** 0 for client events, otherwise the type of system event. */
  readonly kind: number;
}

export interface Entry extends BatchFields {
  readonly eventDigest: Uint8Array;
  readonly headerDigest: Uint8Array;
}

export interface EntryBatch extends BatchFields {
  /** The event digests, 32 bytes each, concatenated. */
  readonly eventDigests: Uint8Array;
  readonly headerDigests: Uint8Array;
}

/** The concatenated entries of a batch. */
export function encodeEntries(batch: EntryBatch): Uint8Array {
  const { eventDigests, headerDigests, hyperDigest, indexDigest, time, kind } = batch;
  const count = eventDigests.length / DIGEST_BYTES;
  assert(Number.isInteger(count) && headerDigests.length === eventDigests.length, 'invalid batch digests');
  assert(hyperDigest.length === DIGEST_BYTES && indexDigest.length === DIGEST_BYTES, 'invalid batch roots');
  assert((kind & 0xff) === kind, 'the kind is not a byte');
  const entries = new Uint8Array(count * ENTRY_BYTES);
  if (count === 0) return entries;
  entries.set(hyperDigest, ENTRY_HYPER_AT);
  writeU64(entries, ENTRY_TIME_AT, time);
  entries.set(indexDigest, ENTRY_INDEX_AT);
  entries[ENTRY_KIND_AT] = kind;
  if (count === 1) {
    // For a single entry, creating views costs more than it saves.
    entries.set(eventDigests);
    entries.set(headerDigests, ENTRY_HEADER_AT);
    return entries;
  }
  for (let filled = ENTRY_BYTES; filled < entries.length; filled *= 2) entries.copyWithin(filled, 0, filled);
  const out = viewOf(entries);
  const events = viewOf(eventDigests);
  const headers = viewOf(headerDigests);
  for (let i = 0; i < count; i++) {
    copyWords(events, i * DIGEST_BYTES, out, i * ENTRY_BYTES, DIGEST_BYTES);
    copyWords(headers, i * DIGEST_BYTES, out, i * ENTRY_BYTES + ENTRY_HEADER_AT, DIGEST_BYTES);
  }
  return entries;
}

/**
 * Counts the entries from number `first` on that belong to one batch (a run of equal index digest),
 * up to `countMax`. Their other shared fields are not compared.
 */
export function sharedEntries(entries: Uint8Array, first: number, countMax: number): number {
  const from = first * ENTRY_BYTES;
  const end = Math.min(entries.length, from + countMax * ENTRY_BYTES);
  for (let at = from + ENTRY_BYTES; at < end; at += ENTRY_BYTES) {
    for (let i = ENTRY_INDEX_AT; i < ENTRY_HEADER_AT; i++)
      if (entries[at + i] !== entries[from + i]) return (at - from) / ENTRY_BYTES;
  }
  return (end - from) / ENTRY_BYTES;
}

export function encodeEntry(entry: Entry): Uint8Array {
  return writeEntry(new Uint8Array(ENTRY_BYTES), entry);
}

/** Encodes the entry into `out` at offset `at`, and returns `out`. */
export function writeEntry(out: Uint8Array, entry: Entry, at = 0): Uint8Array {
  writeDigest(out, at, entry.eventDigest);
  writeDigest(out, at + ENTRY_HYPER_AT, entry.hyperDigest);
  writeU64(out, at + ENTRY_TIME_AT, entry.time);
  writeDigest(out, at + ENTRY_INDEX_AT, entry.indexDigest);
  writeDigest(out, at + ENTRY_HEADER_AT, entry.headerDigest);
  assert((entry.kind & 0xff) === entry.kind, 'the kind is not a byte');
  out[at + ENTRY_KIND_AT] = entry.kind;
  return out;
}

function writeDigest(out: Uint8Array, at: number, digest: Uint8Array): void {
  assert(digest.length === DIGEST_BYTES, 'a digest must have 32 bytes');
  out.set(digest, at);
}

/**
 * Decodes an entry, copying its digests. Undefined if the length is wrong or the time is 2^53 or
 * more.
 */
export function decodeEntry(bytes: Uint8Array): Entry | undefined {
  return entryOf(bytes, (at) => new Uint8Array(bytes.subarray(at, at + DIGEST_BYTES)));
}

/** Like `decodeEntry`, but the digests are views of the input. */
export function viewEntry(bytes: Uint8Array): Entry | undefined {
  return entryOf(bytes, (at) => bytes.subarray(at, at + DIGEST_BYTES));
}

function entryOf(bytes: Uint8Array, digestAt: (at: number) => Uint8Array): Entry | undefined {
  if (bytes.length !== ENTRY_BYTES) return undefined;
  const time = readU64(bytes, ENTRY_TIME_AT);
  if (time === undefined) return undefined;
  return {
    eventDigest: digestAt(0),
    hyperDigest: digestAt(ENTRY_HYPER_AT),
    time,
    indexDigest: digestAt(ENTRY_INDEX_AT),
    headerDigest: digestAt(ENTRY_HEADER_AT),
    kind: bytes[ENTRY_KIND_AT]!,
  };
}
