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

/** Maximum hashes in a history proof. RFC 9162 proofs for sizes below 2^53 are never longer. */
const HISTORY_PROOF_MAX = 64;

// --- bytes to JSON

/** The JSON form of a value, in which bytes are strings. */
export type Json<Value> = Value extends Uint8Array
  ? string
  : { -readonly [Name in keyof Value]: Json<Value[Name]> };

export type SnapshotJson = Json<Snapshot>;
export type SignedSnapshotJson = Json<SignedSnapshot>;
export type MembershipProofJson = Json<MembershipProof>;
export type MembershipJson = MembershipProofJson & { signedSnapshot: SignedSnapshotJson };
export type IncrementalJson = Json<IncrementalProof>;

export function formatEntryRest(entry: EntryRest): Json<EntryRest> {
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

/** Converts a signed snapshot to its JSON form, with digests in hex. */
export function formatSignedSnapshot({ snapshot, audit, checkpoint }: SignedSnapshot): SignedSnapshotJson {
  return { snapshot: formatSnapshot(snapshot), audit: audit.map(encodeHex), checkpoint };
}

export function formatMembershipProof(proof: MembershipProof): MembershipProofJson {
  const { path, leaf } = proof.hyper;
  return {
    eventDigest: encodeHex(proof.eventDigest),
    exists: proof.exists,
    version: proof.version,
    hyper: {
      path: path.map((hash) => hash && encodeHex(hash)),
      leaf: leaf && { eventDigest: encodeHex(leaf.eventDigest), version: leaf.version },
    },
    entry: proof.entry && formatEntryRest(proof.entry),
    history: proof.history && proof.history.map(encodeHex),
  };
}

export function formatMembership({ proof, signedSnapshot }: SignedMembership): MembershipJson {
  return { ...formatMembershipProof(proof), signedSnapshot: formatSignedSnapshot(signedSnapshot) };
}

export function formatIncremental({ start, end, hashes }: IncrementalProof): IncrementalJson {
  return { start, end, hashes: hashes.map(encodeHex) };
}

// --- JSON to bytes

export const { readFields, readObject, readList, readDigest, readNumber } = createJsonReader(malformed);

export const readDigests = historyProof(1);

export const ENTRY_REST = {
  hyperDigest: readDigest,
  indexDigest: readDigest,
  headerDigest: readDigest,
  kind: readKind,
  time: readNumber,
};

export const parseSnapshot = object('snapshot', {
  version: readNumber,
  eventDigest: readDigest,
  historyDigest: readDigest,
  ...ENTRY_REST,
});

/** Parses the JSON form of a signed snapshot, without verifying it. */
export const parseSignedSnapshot = object('signedSnapshot', {
  snapshot: parseSnapshot,
  audit: readDigests,
  checkpoint: text(NOTE_BYTES_MAX),
});

export const parseMembership = signedProof({
  eventDigest: readDigest,
  exists: oneOf(true, false),
  version: nullable(readNumber),
  hyper: object('hyper', {
    path: list(readSibling, DEPTH_MAX),
    leaf: nullable(object('leaf', { eventDigest: readDigest, version: readNumber })),
  }),
  entry: nullable(object('entry', ENTRY_REST)),
  history: nullable(readDigests),
});

export const parseIncremental = object('incremental', {
  start: readNumber,
  end: readNumber,
  hashes: readDigests,
});

/**
 * Reads a sibling hash of a hyper tree path. Null encodes an empty subtree. 32 zero bytes would
 * yield the same root, but are rejected to keep the encoding canonical.
 */
function readSibling(json: unknown): Uint8Array | null {
  if (json === null) return null;
  const hash = readDigest(json, 'hyper.path');
  if (equalBytes(hash, EMPTY_ROOT))
    throw malformed('hyper.path', 'encodes an empty subtree as zeros, not null');
  return hash;
}

function readKind(json: unknown, what: string): number {
  const kind = readNumber(json, what);
  if (kind > 0xff) throw malformed(what, 'is greater than 255');
  return kind;
}

// --- readers that all formats share

type Reader<Value> = (json: unknown, what: string) => Value;
export type Shape = Readonly<Record<string, Reader<unknown>>>;
export type Parsed<Of extends Shape> = { readonly [Name in keyof Of]: ReturnType<Of[Name]> };

/** Creates a reader for an object with exactly the fields of `shape`. */
export function object<Of extends Shape>(what: string, shape: Of): (json: unknown) => Parsed<Of> {
  const names = Object.keys(shape);
  return (json) =>
    guarded(() => {
      const fields: Record<string, unknown> = readObject(json, what, names);
      for (const name of names) fields[name] = shape[name]!(fields[name], name);
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- has the keys of `shape`
      return fields as Parsed<Of>;
    });
}

/** Creates a reader for a response with the fields of a proof and its `signedSnapshot`. */
export function signedProof<Of extends Shape>(shape: Of) {
  const readProof = object('the response', shape);
  return (json: unknown) => {
    const { signedSnapshot, ...proof } = readFields(json, 'the response');
    return { proof: readProof(proof), signedSnapshot: parseSignedSnapshot(signedSnapshot) };
  };
}

/** Creates a reader for the hashes of up to `pathsMax` paths in the history tree. */
export function historyProof(pathsMax: number): Reader<readonly Uint8Array[]> {
  return list(readDigest, pathsMax * HISTORY_PROOF_MAX);
}

export function oneOf<const Value extends string | boolean>(...values: Value[]): Reader<Value> {
  return (json, what) => {
    const value = values.find((one) => one === json);
    if (value === undefined) throw malformed(what, `is not ${values.join(' or ')}`);
    return value;
  };
}

export function list<Item>(read: Reader<Item>, lengthMax: number): Reader<readonly Item[]> {
  return (json, what) => readList(json, what, lengthMax).map((item) => read(item, what));
}

export function pair<Item>(read: Reader<Item>): Reader<readonly [Item, Item]> {
  return (json, what) => {
    const [one, other] = readList(json, what, 2);
    return [read(one, what), read(other, what)];
  };
}

export function nullable<Value>(read: Reader<Value>): Reader<Value | null> {
  return (json, what) => (json === null ? null : read(json, what));
}

export function text(lengthMax: number): Reader<string> {
  return (json, what) => {
    if (typeof json === 'string' && json.length <= lengthMax) return json;
    throw malformed(what, `is not a string of at most ${lengthMax} characters`);
  };
}

export function readText(json: unknown, what: string): string {
  if (typeof json === 'string' && isUnicode(json)) return json;
  throw malformed(what, 'is not a Unicode string');
}

export function hex(length: number): Reader<Uint8Array> {
  return (json, what) => {
    const bytes = typeof json === 'string' ? decodeHex(json, length) : undefined;
    if (!bytes) throw malformed(what, `is not ${2 * length} lower-case hex digits`);
    return bytes;
  };
}

export function readBase64(json: unknown, what: string): Uint8Array {
  const bytes = typeof json === 'string' ? decodeBase64(json) : undefined;
  if (!bytes) throw malformed(what, 'is not canonical base64');
  return bytes;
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
