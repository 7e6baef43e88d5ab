// Evidence proves to third parties that a signing key signed conflicting statements. It is a JSON
// document that can be verified offline with only the log's vkey.
//
//   { "format": "qed-evidence/v2", "kind", "vkey", … }
//
//   kind            other fields, and what they show
//   split-view      "notes": [a, b]
//                   Two checkpoints of one size with different roots.
//   inconsistent    "notes": [older, newer], "startRoot", "hashes"
//                   The newer log does not extend the older one.
//   false-batch     "note", "later", "peaks", "before", "entries", "tree", "headers"
//                   A batch with an invalid shape, or with its paths in the hyper tree or the
//                   index, which lead to another root than the signed one.
//   false-checkpoint "notes": [inner, later], "entries"
//                   A checkpoint whose size is inside a batch of a later one.
//   false-link      "note", "key", "event", "other"
//                   A link that skips an event of its chain or names an invalid predecessor.
//   false-time      "note", "entries"
//                   Entries with decreasing or invalid times.
//   refused-proof   "eventDigest", "response", "code"
//                   A response from the log, and the code with which a verifier rejects it.
//
// The vkey in the document is informational. The verifier must supply its own.
//
// Evidence is conclusive if it proves that the key signed conflicting statements, or trees that
// violate docs/reference/spec.md. `refused-proof` is not, because it requires
// trusting the reporter. `inconsistent` is conclusive only with a `startRoot`, which proves that
// the newer tree extends a root other than the signed older one (see ../relate.ts). Without it,
// the document shows only that one particular proof fails.
//
// This file defines and builds evidence, parse.ts parses it and verify.ts verifies it. All are
// browser-safe.
import { encodeBase64, encodeHex } from '../../crypto/encoding.ts';
import { formatVkey, type Verifier } from '../../crypto/vkey.ts';
import { type ErrorCode } from '../../base/errors.ts';
import { type History } from '../../trees/history/append.ts';
import { tilePeaks } from '../../trees/history/tile.ts';
import { formatTree } from '../../protocol/proofs/multiproof.ts';
import { type PrunedTree } from '../../trees/hyper/multiproof.ts';

export const EVIDENCE_FORMAT = 'qed-evidence/v2';
export const EVIDENCE_BYTES_MAX = 64 * 1024 * 1024;
/**
 * Maximum items in the pruned tree of a document, enough for a full batch whose keys each share 100
 * bits with another.
 */
export const PRUNED_ITEMS_MAX = 2_000_001;

/** An encoded entry. Entries with an invalid time cannot be represented otherwise. */
export interface RawEntry {
  readonly version: number;
  /** The encoded entry: 137 bytes. */
  readonly entry: Uint8Array;
  /** Proves that the entry is in the tree of the note. */
  readonly history: readonly Uint8Array[];
}

export interface RawEvent extends RawEntry {
  readonly header: Uint8Array;
}

export interface FalseLink {
  readonly note: string;
  /** The index key of the chain. */
  readonly key: Uint8Array;
  readonly event: RawEvent;
  /** The skipped event or the named predecessor. Null if the link does not point backwards. */
  readonly other: RawEvent | null;
}

export type Evidence = ReturnType<
  | typeof splitView
  | typeof inconsistent
  | typeof falseBatch
  | typeof falseCheckpoint
  | typeof falseLink
  | typeof falseTime
  | typeof refusedProof
>;

export type EvidenceKind = Evidence['kind'];

function header<Kind extends string>(log: Verifier, kind: Kind) {
  return { format: EVIDENCE_FORMAT, vkey: formatVkey(log), kind } as const;
}

export function splitView(log: Verifier, one: string, other: string) {
  return { ...header(log, 'split-view'), notes: [one, other] as const };
}

/** A consistency proof. `startRoot` is null if it does not verify from any root. */
export interface PrefixProof {
  readonly startRoot: Uint8Array | null;
  readonly hashes: readonly Uint8Array[];
}

/**
 * Evidence that one checkpoint does not extend another. With a `startRoot`, the hashes prove that
 * the newer tree extends it. Without one, they only record the log's response.
 */
export function inconsistent(
  log: Verifier,
  older: string,
  newer: string,
  { startRoot, hashes }: PrefixProof,
) {
  const fields = { startRoot: startRoot && encodeHex(startRoot), hashes: hashes.map(encodeHex) };
  return { ...header(log, 'inconsistent'), notes: [older, newer] as const, ...fields };
}

export interface FalseBatchInput {
  /** The history tree before the batch. */
  readonly history: History;
  /** The hyper tree or the index before the batch, pruned to the batch's keys. */
  readonly tree?: PrunedTree;
  /** The headers of the batch, if `tree` is the index. */
  readonly headers?: readonly Uint8Array[];
  /** The last entry of `history`, proven in that tree. Null at the start of the log. */
  readonly before: RawEntry | null;
  /**
   * All entries of the batch as the log returned them, 137 bytes each. The next entry must follow,
   * unless the log has signed the size at the end of the batch.
   */
  readonly entries: Uint8Array;
  /** The checkpoint for the size at which the entries end, or for a larger one. */
  readonly note: string;
  /** Proves that a larger checkpoint extends the tree that ends with these entries. */
  readonly later: { readonly size: number; readonly hashes: readonly Uint8Array[] } | null;
}

/**
 * Evidence for a batch whose entries match the signed history digest, but do not reproduce their
 * own hyper or index digest. An invalid shape needs no `tree`.
 */
export function falseBatch(
  log: Verifier,
  { history, tree = [], headers, before, entries, note, later }: FalseBatchInput,
) {
  return {
    ...header(log, 'false-batch'),
    note,
    later: later && { size: later.size, hashes: later.hashes.map(encodeHex) },
    peaks: history.edge.flatMap(tilePeaks).reverse().map(encodeHex),
    before: before && formatRawEntry(before),
    entries: encodeBase64(entries),
    tree: formatTree(tree),
    headers: headers?.map(encodeBase64) ?? null,
  };
}

/**
 * Evidence for a checkpoint inside a batch. `entries` are the last entry of the `inner` checkpoint
 * and the next entry, both proven in `later`.
 */
export function falseCheckpoint(log: Verifier, inner: string, later: string, entries: readonly RawEntry[]) {
  const fields = { notes: [inner, later] as const, entries: entries.map(formatRawEntry) };
  return { ...header(log, 'false-checkpoint'), ...fields };
}

export function falseLink(log: Verifier, { note, key, event, other }: FalseLink) {
  const events = { event: formatRawEvent(event), other: other && formatRawEvent(other) };
  return { ...header(log, 'false-link'), note, key: encodeHex(key), ...events };
}

/**
 * Evidence for one entry with an invalid time, or two with decreasing times. The checkpoint in
 * `note` must include them.
 */
export function falseTime(log: Verifier, note: string, entries: readonly RawEntry[]) {
  return { ...header(log, 'false-time'), note, entries: entries.map(formatRawEntry) };
}

/** Records a JSON membership proof and the `code` with which `verifyMembership` rejects it. */
export function refusedProof(log: Verifier, eventDigest: Uint8Array, response: unknown, code: ErrorCode) {
  return { ...header(log, 'refused-proof'), eventDigest: encodeHex(eventDigest), response, code };
}

function formatRawEntry({ version, entry, history }: RawEntry) {
  return { version, entry: encodeBase64(entry), history: history.map(encodeHex) };
}

function formatRawEvent(event: RawEvent) {
  return { ...formatRawEntry(event), header: encodeBase64(event.header) };
}
