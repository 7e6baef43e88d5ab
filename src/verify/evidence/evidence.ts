// Evidence proves to third parties that a log's key signed conflicting statements. It is a JSON
// document that can be verified offline with only the log's vkey.
//
//   { "format": "qed-evidence/v2", "kind", "vkey", … }
//
//   kind            other fields, and what they show
//   split-view      "notes": [a, b]
//                   Two checkpoints of one size with different roots.
//   inconsistent    "notes": [older, newer], "startRoot", "hashes"
//                   The newer log does not extend the older one.
//   false-batch     "note", "later"?, "peaks", "before", "entries", "steps", "index"?
//                   A batch with an invalid shape, or with its paths in the hyper tree or the
//                   index, which lead to another root than the signed one.
//   false-link      "note", "key", "event", "other"
//                   A link that skips an event of its chain or names an invalid predecessor.
//   false-time      "note", "entries"
//                   Entries with decreasing or invalid times.
//   hyper-mismatch  "signedSnapshot", "entry", "history", "replayed"
//                   The signed hyper digest of a batch, and the one that replaying the log gave.
//   refused-proof   "eventDigest", "response", "code"
//                   A response from the log, and the code with which a verifier rejects it.
//
// The vkey in the document is informational. The verifier must supply its own.
//
// Evidence is conclusive if it proves that the key signed conflicting statements, or trees that
// violate docs/reference/spec.md. The last two kinds are not: they require replaying the log or
// trusting the reporter. `inconsistent` is conclusive only with a `startRoot`, which proves that
// the newer tree extends a root other than the signed older one (see `contradiction`). Without it,
// the document shows only that one particular proof fails.
//
// This file defines and builds evidence, parse.ts parses it and verify.ts verifies it. All are
// browser-safe.
import { encodeBase64, encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { DIGEST_BYTES, type Hash } from '../../crypto/hash.ts';
import { formatVkey, type Verifier } from '../../crypto/vkey.ts';
import { type ErrorCode } from '../../base/errors.ts';
import { type History } from '../../trees/history/append.ts';
import { growthFromHalf, startRootOf } from '../../trees/history/verify.ts';
import { encodeEntry, ENTRY_BYTES, sharedEntries, type Entry } from '../../trees/history/entry.ts';
import { leafHash } from '../../trees/history/merkle.ts';
import { tilePeaks } from '../../trees/history/tile.ts';
import { type HyperTree } from '../../trees/hyper/tree.ts';
import {
  formatEntryRest,
  type EntryRestJson,
  formatHyper,
  formatSignedSnapshot,
  parseIncremental,
  type MembershipProof,
  type MembershipProofJson,
  type SignedSnapshot,
  type SignedSnapshotJson,
} from '../../protocol/proofs/proof.ts';
import { BATCH_EVENTS_MAX } from '../../protocol/limits.ts';
import { formatTree } from '../../protocol/proofs/multiproof.ts';
import { type PrunedTree } from '../../trees/hyper/multiproof.ts';

export const EVIDENCE_FORMAT = 'qed-evidence/v2';
/** For comparison, `false-batch` evidence for 10,000 events in a log of 300,000 is 17 MB. */
export const EVIDENCE_BYTES_MAX = 64 * 1024 * 1024;

interface EvidenceHeader {
  readonly format: typeof EVIDENCE_FORMAT;
  readonly vkey: string;
}

/** An entry with its version. */
export interface VersionedEntry extends Entry {
  readonly version: number;
}

type EntryJson = EntryRestJson & { readonly eventDigest: string };

type VersionedEntryJson = EntryJson & { readonly version: number };

/** An entry with its inclusion proof. */
export interface ProvenEntry extends Entry {
  readonly history: readonly Uint8Array[];
}

type ProvenEntryJson = EntryJson & { readonly history: readonly string[] };

/** An encoded entry. Entries with an invalid time cannot be represented otherwise. */
export interface RawEntry {
  readonly version: number;
  /** 137 bytes. */
  readonly entry: Uint8Array;
  /** Proves that the entry is in the tree of the note. */
  readonly history: readonly Uint8Array[];
}

interface RawEntryJson {
  readonly version: number;
  readonly entry: string;
  readonly history: readonly string[];
}

export interface RawEvent extends RawEntry {
  readonly header: Uint8Array;
}

type RawEventJson = RawEntryJson & { readonly header: string };

/** The headers of a batch, and the index before it, pruned to all their keys. */
export interface IndexBefore {
  readonly headers: readonly Uint8Array[];
  readonly tree: PrunedTree;
}

export interface FalseLink {
  readonly note: string;
  /** The index key of the chain. */
  readonly key: Uint8Array;
  readonly event: RawEvent;
  /** The skipped event or the named predecessor. Null if the link does not point backwards. */
  readonly other: RawEvent | null;
}

/** A hyper tree lookup with its proof: the event's first version, or null if absent. */
export interface HyperStep {
  readonly version: number | null;
  readonly hyper: MembershipProof['hyper'];
}

interface HyperStepJson {
  readonly version: number | null;
  readonly hyper: MembershipProofJson['hyper'];
}

export type Evidence =
  | (EvidenceHeader & { readonly kind: 'split-view'; readonly notes: readonly [string, string] })
  | (EvidenceHeader & {
      readonly kind: 'inconsistent';
      readonly notes: readonly [string, string];
      /** The actual root of the newer log's prefix, if `hashes` prove one. */
      readonly startRoot: string | null;
      readonly hashes: readonly string[];
    })
  | (EvidenceHeader & {
      readonly kind: 'false-batch';
      /** Signed for the size at which the entries end. With `later`, for any larger size. */
      readonly note: string;
      readonly later?: { readonly size: number; readonly hashes: readonly string[] };
      /** The perfect subtrees of the history before the batch, left to right. */
      readonly peaks: readonly string[];
      /**
       * The last entry before the batch, with its proof in the tree of that size. Null at the start
       * of the log.
       */
      readonly before: ProvenEntryJson | null;
      /**
       * All entries of the batch, 137 bytes each, in base64. The next entry follows if it is needed
       * to show where the batch ended.
       */
      readonly entries: string;
      /** For each entry, the hyper tree proof for its event just before insertion. */
      readonly steps: readonly HyperStepJson[];
      /** Replaces `steps` if the index digest is false. */
      readonly index?: { readonly headers: readonly string[]; readonly tree: readonly string[] };
    })
  | (EvidenceHeader & {
      readonly kind: 'false-link';
      readonly note: string;
      readonly key: string;
      readonly event: RawEventJson;
      readonly other: RawEventJson | null;
    })
  | (EvidenceHeader & {
      readonly kind: 'false-time';
      readonly note: string;
      readonly entries: readonly RawEntryJson[];
    })
  | (EvidenceHeader & {
      readonly kind: 'hyper-mismatch';
      readonly signedSnapshot: SignedSnapshotJson;
      readonly entry: VersionedEntryJson;
      readonly history: readonly string[];
      readonly replayed: string;
    })
  | (EvidenceHeader & {
      readonly kind: 'refused-proof';
      readonly eventDigest: string;
      readonly response: unknown;
      readonly code: ErrorCode;
    });

export type EvidenceKind = Evidence['kind'];

function header(log: Verifier): EvidenceHeader {
  return { format: EVIDENCE_FORMAT, vkey: formatVkey(log) };
}

export function splitView(log: Verifier, one: string, other: string): Evidence {
  return { ...header(log), kind: 'split-view', notes: [one, other] };
}

/** A consistency proof. `startRoot` is null if it does not verify from any root. */
export interface PrefixProof {
  readonly startRoot: Uint8Array | null;
  readonly hashes: readonly Uint8Array[];
}

/**
 * With a `startRoot`, the hashes prove that the newer tree extends it. Without one, they only
 * record the log's response.
 */
export function inconsistent(
  log: Verifier,
  older: string,
  newer: string,
  { startRoot, hashes }: PrefixProof,
): Evidence {
  const fields = { startRoot: startRoot && encodeHex(startRoot), hashes: hashes.map(encodeHex) };
  return { ...header(log), kind: 'inconsistent', notes: [older, newer], ...fields };
}

/**
 * Builds the strongest evidence from two verified but inconsistent snapshots. `incremental` is the
 * log's JSON proof between them. The evidence is conclusive if that proof links the newer root to a
 * different older root.
 *
 * If the older size is a power of two, the incremental proof omits the older root. The newer
 * snapshot's audit proof then contains it, provided the log has at most doubled.
 */
export function contradiction(
  log: Verifier,
  [one, other]: readonly [SignedSnapshot, SignedSnapshot],
  incremental: unknown,
  hash: Hash,
): Evidence {
  const [older, newer] = one.snapshot.version <= other.snapshot.version ? [one, other] : [other, one];
  const [startSize, endSize] = [older.snapshot.version + 1, newer.snapshot.version + 1];
  if (startSize === endSize) return splitView(log, older.checkpoint, newer.checkpoint);
  const hashes = hashesOf(incremental);
  const startRoot = startRootOf(hash, startSize, endSize, newer.snapshot.historyDigest, hashes);
  const leaf = leafHash(hash, encodeEntry(newer.snapshot));
  const growth = startRoot
    ? { startRoot, hashes }
    : growthFromHalf(hash, startSize, endSize, leaf, newer.audit);
  // Without a different start root, this proof is merely invalid. A valid one may exist.
  const isFork = growth && !equalBytes(growth.startRoot, older.snapshot.historyDigest);
  return inconsistent(log, older.checkpoint, newer.checkpoint, isFork ? growth : { startRoot: null, hashes });
}

function hashesOf(incremental: unknown): readonly Uint8Array[] {
  try {
    return parseIncremental(incremental).hashes;
  } catch {
    return [];
  }
}

export interface FalseBatchInput {
  /** The history tree before the batch. */
  readonly history: History;
  /** For a false hyper digest: the tree before the batch. It is mutated and must not be reused. */
  readonly tree?: HyperTree;
  /** For a false index digest. */
  readonly index?: IndexBefore;
  /** The last snapshot before the batch with its audit proof, or null at the start of the log. */
  readonly before: Pick<SignedSnapshot, 'snapshot' | 'audit'> | null;
  /**
   * All entries of the batch as the log returned them, 137 bytes each. The next entry must follow,
   * unless the log has signed the size at the end of the batch.
   */
  readonly entries: Uint8Array;
  /** The checkpoint for the size at which the entries end, or for a larger one. */
  readonly note: string;
  /** Needed if the checkpoint is for a larger size. */
  readonly later?: ExtensionProof | undefined;
}

/** Proves that a later checkpoint extends the tree that ends with these entries. */
export interface ExtensionProof {
  readonly size: number;
  readonly hashes: readonly Uint8Array[];
}

/**
 * Evidence for a batch whose entries match the signed history digest, but do not reproduce their
 * own hyper or index digest. An invalid shape needs neither `tree` nor `index`.
 */
export function falseBatch(
  log: Verifier,
  { history, tree, index, before, entries, note, later }: FalseBatchInput,
): Evidence {
  return {
    ...header(log),
    kind: 'false-batch',
    note,
    ...(later && { later: { size: later.size, hashes: later.hashes.map(encodeHex) } }),
    peaks: history.edge.flatMap(tilePeaks).reverse().map(encodeHex),
    before: before && { ...formatEntry(before.snapshot), history: before.audit.map(encodeHex) },
    entries: encodeBase64(entries),
    steps: tree ? insertionSteps(tree, entries, history.size) : [],
    ...(index && { index: { headers: index.headers.map(encodeBase64), tree: formatTree(index.tree) } }),
  };
}

function insertionSteps(tree: HyperTree, entries: Uint8Array, versionFirst: number): HyperStepJson[] {
  return Array.from({ length: sharedEntries(entries, 0, BATCH_EVENTS_MAX) }, (_, i) => {
    const eventDigest = entries.slice(i * ENTRY_BYTES, i * ENTRY_BYTES + DIGEST_BYTES);
    const { version, path, leaf } = tree.prove(eventDigest);
    const hyper = formatHyper({ path, leaf: leaf && { eventDigest: leaf.key, version: leaf.version } });
    tree.stage(eventDigest, versionFirst + i);
    tree.commit();
    return { version, hyper };
  });
}

export function falseLink(log: Verifier, { note, key, event, other }: FalseLink): Evidence {
  const events = { event: formatRawEvent(event), other: other && formatRawEvent(other) };
  return { ...header(log), kind: 'false-link', note, key: encodeHex(key), ...events };
}

/**
 * Evidence for one entry with an invalid time, or two with decreasing times. The checkpoint in
 * `note` must include them.
 */
export function falseTime(log: Verifier, note: string, entries: readonly RawEntry[]): Evidence {
  return { ...header(log), kind: 'false-time', note, entries: entries.map(formatRawEntry) };
}

export interface SignedEntry {
  readonly signedSnapshot: SignedSnapshot;
  readonly entry: VersionedEntry;
  /** Proves that the entry is in the tree of the snapshot. */
  readonly history: readonly Uint8Array[];
}

/** Fallback when `falseBatch` cannot be built. The verifier must replay the log. */
export function hyperMismatch(
  log: Verifier,
  { signedSnapshot, entry, history }: SignedEntry,
  replayed: Uint8Array,
): Evidence {
  return {
    ...header(log),
    kind: 'hyper-mismatch',
    signedSnapshot: formatSignedSnapshot(signedSnapshot),
    entry: { version: entry.version, ...formatEntry(entry) },
    history: history.map(encodeHex),
    replayed: encodeHex(replayed),
  };
}

/** Records a JSON membership proof and the `code` with which `verifyMembership` rejects it. */
export function refusedProof(
  log: Verifier,
  eventDigest: Uint8Array,
  response: unknown,
  code: ErrorCode,
): Evidence {
  return {
    ...header(log),
    kind: 'refused-proof',
    eventDigest: encodeHex(eventDigest),
    response,
    code,
  };
}

function formatEntry(entry: Entry): EntryJson {
  return { eventDigest: encodeHex(entry.eventDigest), ...formatEntryRest(entry) };
}

function formatRawEntry({ version, entry, history }: RawEntry): RawEntryJson {
  return { version, entry: encodeBase64(entry), history: history.map(encodeHex) };
}

function formatRawEvent(event: RawEvent): RawEventJson {
  return { ...formatRawEntry(event), header: encodeBase64(event.header) };
}
