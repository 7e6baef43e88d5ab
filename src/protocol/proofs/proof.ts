// Snapshot and proof types, with conversion between their binary and JSON representations.
//
// The parsers take any result of JSON.parse and accept only what the formatters write: exactly
// these fields, lower-case hex, safe integers and bounded lists. Anything else is rejected with
// `proof-malformed`.
import { createJsonReader } from '../../base/json.ts';
import { decodeBase64, decodeHex, encodeHex, equalBytes, isUnicode } from '../../crypto/encoding.ts';
import { NOTE_BYTES_MAX } from '../../crypto/note.ts';
import { QedError } from '../../base/errors.ts';
import { type Entry } from '../../trees/history/entry.ts';
import { DEPTH_MAX, EMPTY_ROOT } from '../../trees/hyper/verify.ts';

/** The state of the log after a batch. */
export interface Snapshot extends Entry {
  /** The last version of the batch. */
  readonly version: number;
  readonly historyDigest: Uint8Array;
}

/** An entry without its event digest. */
export type EntryRest = Omit<Entry, 'eventDigest'>;

export interface SignedSnapshot {
  readonly snapshot: Snapshot;
  /**
   * Inclusion proof of entry `version` in the tree of `version + 1` entries. It ties the hyper
   * digest to the signed root.
   */
  readonly audit: readonly Uint8Array[];
  /** The signed checkpoint for the size `version + 1`. */
  readonly checkpoint: string;
}

export interface MembershipProof {
  readonly eventDigest: Uint8Array;
  readonly exists: boolean;
  /** The first version at which the event was logged. */
  readonly version: number | null;
  readonly hyper: {
    readonly path: readonly (Uint8Array | null)[];
    readonly leaf: { readonly eventDigest: Uint8Array; readonly version: number } | null;
  };
  /** The other fields of entry `version`. */
  readonly entry: EntryRest | null;
  /** Inclusion proof of entry `version` in the tree of the snapshot. */
  readonly history: readonly Uint8Array[] | null;
}

export interface SignedMembership {
  readonly proof: MembershipProof;
  readonly signedSnapshot: SignedSnapshot;
}

/** Proves that the log at version `end` contains the log at version `start`. */
export interface IncrementalProof {
  readonly start: number;
  readonly end: number;
  readonly hashes: readonly Uint8Array[];
}

/** RFC 9162 proofs for sizes below 2^53 are never longer. */
export const HISTORY_PROOF_MAX = 64;

// --- bytes to JSON

export interface EntryRestJson {
  hyperDigest: string;
  indexDigest: string;
  headerDigest: string;
  kind: number;
  time: number;
}

export interface SnapshotJson extends EntryRestJson {
  version: number;
  eventDigest: string;
  historyDigest: string;
}

export interface SignedSnapshotJson {
  snapshot: SnapshotJson;
  audit: string[];
  checkpoint: string;
}

export interface MembershipProofJson {
  eventDigest: string;
  exists: boolean;
  version: number | null;
  hyper: { path: (string | null)[]; leaf: { eventDigest: string; version: number } | null };
  entry: EntryRestJson | null;
  history: string[] | null;
}

export interface MembershipJson extends MembershipProofJson {
  signedSnapshot: SignedSnapshotJson;
}

export interface IncrementalJson {
  start: number;
  end: number;
  hashes: string[];
}

export function formatEntryRest(entry: EntryRest): EntryRestJson {
  return {
    hyperDigest: encodeHex(entry.hyperDigest),
    indexDigest: encodeHex(entry.indexDigest),
    headerDigest: encodeHex(entry.headerDigest),
    kind: entry.kind,
    time: entry.time,
  };
}

export function formatSnapshot(snapshot: Snapshot): SnapshotJson {
  return {
    version: snapshot.version,
    eventDigest: encodeHex(snapshot.eventDigest),
    historyDigest: encodeHex(snapshot.historyDigest),
    ...formatEntryRest(snapshot),
  };
}

export function formatSignedSnapshot({ snapshot, audit, checkpoint }: SignedSnapshot): SignedSnapshotJson {
  return { snapshot: formatSnapshot(snapshot), audit: audit.map(encodeHex), checkpoint };
}

export function formatMembershipProof(proof: MembershipProof): MembershipProofJson {
  return {
    eventDigest: encodeHex(proof.eventDigest),
    exists: proof.exists,
    version: proof.version,
    hyper: formatHyper(proof.hyper),
    entry: proof.entry && formatEntryRest(proof.entry),
    history: proof.history && proof.history.map(encodeHex),
  };
}

export function formatHyper({ path, leaf }: MembershipProof['hyper']): MembershipProofJson['hyper'] {
  return {
    path: path.map((hash) => hash && encodeHex(hash)),
    leaf: leaf && { eventDigest: encodeHex(leaf.eventDigest), version: leaf.version },
  };
}

export function formatMembership({ proof, signedSnapshot }: SignedMembership): MembershipJson {
  return { ...formatMembershipProof(proof), signedSnapshot: formatSignedSnapshot(signedSnapshot) };
}

export function formatIncremental({ start, end, hashes }: IncrementalProof): IncrementalJson {
  return { start, end, hashes: hashes.map(encodeHex) };
}

// --- JSON to bytes

export function parseSnapshot(json: unknown): Snapshot {
  return guarded(() => readSnapshot(json, 'snapshot'));
}

export function parseSignedSnapshot(json: unknown): SignedSnapshot {
  return guarded(() => readSignedSnapshot(json, 'signed snapshot'));
}

export function parseMembershipProof(json: unknown): MembershipProof {
  return guarded(() => readMembershipProof(readObject(json, 'membership', MEMBERSHIP_FIELDS)));
}

export function parseMembership(json: unknown): SignedMembership {
  return guarded(() => readMembership(json));
}

function readMembership(json: unknown): SignedMembership {
  const fields = readObject(json, 'membership', [...MEMBERSHIP_FIELDS, 'signedSnapshot']);
  const signedSnapshot = readSignedSnapshot(fields['signedSnapshot'], 'signedSnapshot');
  return { proof: readMembershipProof(fields), signedSnapshot };
}

export function parseIncremental(json: unknown): IncrementalProof {
  return guarded(() => {
    const fields = readObject(json, 'incremental', ['start', 'end', 'hashes']);
    return {
      start: readNumber(fields['start'], 'start'),
      end: readNumber(fields['end'], 'end'),
      hashes: readDigests(fields['hashes'], 'hashes'),
    };
  });
}

const MEMBERSHIP_FIELDS = ['eventDigest', 'exists', 'version', 'hyper', 'entry', 'history'];

// The readers below are shared between formats, and must be called within `guarded`.

export type Fields = Readonly<Record<string, unknown>>;

function readMembershipProof(fields: Fields): MembershipProof {
  if (typeof fields['exists'] !== 'boolean') throw malformed('exists', 'is not true or false');
  return {
    eventDigest: readDigest(fields['eventDigest'], 'eventDigest'),
    exists: fields['exists'],
    version: fields['version'] === null ? null : readNumber(fields['version'], 'version'),
    hyper: readHyper(fields['hyper']),
    entry:
      fields['entry'] === null
        ? null
        : readEntryRest(readObject(fields['entry'], 'entry', ENTRY_REST_FIELDS), 'entry'),
    history: fields['history'] === null ? null : readDigests(fields['history'], 'history'),
  };
}

export function readHyper(json: unknown): MembershipProof['hyper'] {
  const fields = readObject(json, 'hyper', ['path', 'leaf']);
  return {
    path: readList(fields['path'], 'hyper.path', DEPTH_MAX).map(readSibling),
    leaf: fields['leaf'] === null ? null : readLeaf(fields['leaf']),
  };
}

/**
 * Null encodes an empty subtree. 32 zero bytes would yield the same root, but are rejected to keep
 * the encoding canonical.
 */
function readSibling(json: unknown): Uint8Array | null {
  if (json === null) return null;
  const hash = readDigest(json, 'hyper.path');
  if (equalBytes(hash, EMPTY_ROOT))
    throw malformed('hyper.path', 'encodes an empty subtree as zeros, not null');
  return hash;
}

function readLeaf(json: unknown): { eventDigest: Uint8Array; version: number } {
  const fields = readObject(json, 'hyper.leaf', ['eventDigest', 'version']);
  return {
    eventDigest: readDigest(fields['eventDigest'], 'hyper.leaf.eventDigest'),
    version: readNumber(fields['version'], 'hyper.leaf.version'),
  };
}

export const ENTRY_REST_FIELDS = ['hyperDigest', 'indexDigest', 'headerDigest', 'kind', 'time'];

export function readEntryRest(fields: Fields, what: string): EntryRest {
  const kind = readNumber(fields['kind'], `${what}.kind`);
  if (kind > 0xff) throw malformed(`${what}.kind`, 'is greater than 255');
  return {
    hyperDigest: readDigest(fields['hyperDigest'], `${what}.hyperDigest`),
    indexDigest: readDigest(fields['indexDigest'], `${what}.indexDigest`),
    headerDigest: readDigest(fields['headerDigest'], `${what}.headerDigest`),
    kind,
    time: readNumber(fields['time'], `${what}.time`),
  };
}

export function readSignedSnapshot(json: unknown, what: string): SignedSnapshot {
  const fields = readObject(json, what, ['snapshot', 'audit', 'checkpoint']);
  const checkpoint = fields['checkpoint'];
  if (typeof checkpoint !== 'string' || checkpoint.length > NOTE_BYTES_MAX) {
    throw malformed('checkpoint', `is not a string of at most ${NOTE_BYTES_MAX} bytes`);
  }
  return {
    snapshot: readSnapshot(fields['snapshot'], 'snapshot'),
    audit: readDigests(fields['audit'], 'audit'),
    checkpoint,
  };
}

function readSnapshot(json: unknown, what: string): Snapshot {
  const fields = readObject(json, what, ['version', 'eventDigest', 'historyDigest', ...ENTRY_REST_FIELDS]);
  return {
    version: readNumber(fields['version'], 'snapshot.version'),
    eventDigest: readDigest(fields['eventDigest'], 'snapshot.eventDigest'),
    historyDigest: readDigest(fields['historyDigest'], 'snapshot.historyDigest'),
    ...readEntryRest(fields, 'snapshot'),
  };
}

export const { readFields, readObject, readList, readDigest, readNumber } = createJsonReader(malformed);

export function readText(json: unknown, what: string): string {
  if (typeof json === 'string' && isUnicode(json)) return json;
  throw malformed(what, 'is not a Unicode string');
}

export function readHex(json: unknown, what: string, length: number): Uint8Array {
  const bytes = typeof json === 'string' ? decodeHex(json, length) : undefined;
  if (!bytes) throw malformed(what, `is not ${2 * length} lower-case hex digits`);
  return bytes;
}

export function readBase64(json: unknown, what: string): Uint8Array {
  const bytes = typeof json === 'string' ? decodeBase64(json) : undefined;
  if (!bytes) throw malformed(what, 'is not canonical base64');
  return bytes;
}

export function readDigests(
  json: unknown,
  what: string,
  lengthMax = HISTORY_PROOF_MAX,
): readonly Uint8Array[] {
  return readList(json, what, lengthMax).map((item) => readDigest(item, what));
}

export function malformed(what: string, reason: string): QedError {
  return new QedError('proof-malformed', `the proof is malformed: ${what} ${reason}`);
}

/**
 * Turns any exception into `proof-malformed`, because a hostile object can throw anything when it
 * is read.
 */
export function guarded<Result>(read: () => Result): Result {
  try {
    return read();
  } catch (error) {
    if (error instanceof QedError && error.code === 'proof-malformed') throw error;
    throw new QedError('proof-malformed', 'the proof is malformed: it cannot be read', { cause: error });
  }
}
