// Parses evidence documents (evidence.ts). verify.ts verifies them. Browser-safe.
import { decodeBase64 } from '../../crypto/encoding.ts';
import { NOTE_BYTES_MAX } from '../../crypto/note.ts';
import { ENTRY_BYTES, type Entry } from '../../trees/history/entry.ts';
import {
  type FalseLink,
  type IndexBefore,
  type RawEvent,
  EVIDENCE_FORMAT,
  type ProvenEntry,
  type SignedEntry,
  type EvidenceKind,
  type PrefixProof,
  type HyperStep,
  type ExtensionProof,
  type RawEntry,
} from './evidence.ts';
import {
  ENTRY_REST_FIELDS,
  readBase64,
  readEntryRest,
  guarded,
  malformed,
  readDigest,
  readDigests,
  readHyper,
  readList,
  readNumber,
  readObject,
  readSignedSnapshot,
  type Fields,
} from '../../protocol/proofs/proof.ts';
import { BATCH_EVENTS_MAX } from '../../protocol/limits.ts';
import { parseTree } from '../../protocol/proofs/multiproof.ts';

export type Notes = readonly [string, string];

/** An evidence document, parsed but not verified. */
export type ParsedEvidence =
  | { readonly kind: 'split-view'; readonly notes: Notes }
  | ({ readonly kind: 'inconsistent'; readonly notes: Notes } & PrefixProof)
  | {
      readonly kind: 'false-batch';
      readonly note: string;
      readonly later: ExtensionProof | undefined;
      readonly peaks: readonly Uint8Array[];
      readonly before: ProvenEntry | null;
      readonly entries: Uint8Array;
      readonly steps: readonly HyperStep[];
      readonly index: IndexBefore | undefined;
    }
  | ({ readonly kind: 'false-link' } & FalseLink)
  | { readonly kind: 'false-time'; readonly note: string; readonly entries: readonly RawEntry[] }
  | ({ readonly kind: 'hyper-mismatch'; readonly replayed: Uint8Array } & SignedEntry)
  | {
      readonly kind: 'refused-proof';
      readonly eventDigest: Uint8Array;
      readonly response: unknown;
      readonly code: string;
    };

export type EvidenceOf<Kind extends EvidenceKind> = Extract<ParsedEvidence, { readonly kind: Kind }>;

/**
 * Accepts any result of JSON.parse. Throws `proof-malformed` if it does not have the documented
 * form.
 */
export function parseEvidence(json: unknown): ParsedEvidence {
  return guarded(() => {
    const isObject = typeof json === 'object' && json !== null;
    const kind = isObject && 'kind' in json ? json.kind : undefined;
    if (!isKind(kind)) throw malformed('kind', `is none of ${Object.keys(readers).join(', ')}`);
    const { names, optional = [], read } = readers[kind];
    const present = optional.filter((name) => isObject && name in json);
    const fields = readObject(json, 'the evidence', ['format', 'kind', 'vkey', ...names, ...present]);
    if (fields['format'] !== EVIDENCE_FORMAT) throw malformed('format', `is not ${EVIDENCE_FORMAT}`);
    readText(fields['vkey'], 'vkey', TEXT_MAX);
    return read(fields);
  });
}

function isKind(json: unknown): json is EvidenceKind {
  return typeof json === 'string' && Object.hasOwn(readers, json);
}

interface Reader {
  readonly names: readonly string[];
  /** Fields that may be missing. */
  readonly optional?: readonly string[];
  readonly read: (fields: Fields) => ParsedEvidence;
}

const TEXT_MAX = 1_024;
const ENTRY = ['eventDigest', ...ENTRY_REST_FIELDS];
const RAW_ENTRY = ['version', 'entry', 'history'];

const readers: Readonly<Record<EvidenceKind, Reader>> = {
  'split-view': {
    names: ['notes'],
    read: ({ notes }) => ({ kind: 'split-view', notes: readNotes(notes) }),
  },
  inconsistent: {
    names: ['notes', 'startRoot', 'hashes'],
    read: ({ notes, startRoot, hashes }) => ({
      kind: 'inconsistent',
      notes: readNotes(notes),
      startRoot: startRoot === null ? null : readDigest(startRoot, 'startRoot'),
      hashes: readDigests(hashes, 'hashes'),
    }),
  },
  'false-batch': {
    names: ['note', 'peaks', 'before', 'entries', 'steps'],
    optional: ['later', 'index'],
    read: ({ note, later, peaks, before, entries, steps, index }) => ({
      kind: 'false-batch',
      note: readNote(note),
      later: later === undefined ? undefined : readLater(later),
      peaks: readDigests(peaks, 'peaks'),
      before: before === null ? null : readProvenEntry(before),
      entries: readEntries(entries),
      index: index === undefined ? undefined : readIndexBefore(index),
      steps: readList(steps, 'steps', BATCH_EVENTS_MAX).map(readStep),
    }),
  },
  'false-link': {
    names: ['note', 'key', 'event', 'other'],
    read: ({ note, key, event, other }) => ({
      kind: 'false-link',
      note: readNote(note),
      key: readDigest(key, 'key'),
      event: readRawEvent(event),
      other: other === null ? null : readRawEvent(other),
    }),
  },
  'false-time': {
    names: ['note', 'entries'],
    read: ({ note, entries }) => ({
      kind: 'false-time',
      note: readNote(note),
      entries: readList(entries, 'entries', 2).map(readRawEntry),
    }),
  },
  'hyper-mismatch': {
    names: ['signedSnapshot', 'entry', 'history', 'replayed'],
    read: (fields) => ({
      kind: 'hyper-mismatch',
      ...readSignedEntry(fields),
      replayed: readDigest(fields['replayed'], 'replayed'),
    }),
  },
  'refused-proof': {
    names: ['eventDigest', 'response', 'code'],
    read: ({ eventDigest, response, code }) => ({
      kind: 'refused-proof',
      eventDigest: readDigest(eventDigest, 'eventDigest'),
      response,
      code: readText(code, 'code', TEXT_MAX),
    }),
  },
};

function readNotes(json: unknown): Notes {
  const list = readList(json, 'notes', 2);
  if (list.length < 2) throw malformed('notes', 'must have two items');
  return [readNote(list[0]), readNote(list[1])];
}

function readNote(json: unknown): string {
  return readText(json, 'a note', NOTE_BYTES_MAX);
}

function readText(json: unknown, what: string, lengthMax: number): string {
  if (typeof json === 'string' && json.length <= lengthMax) return json;
  throw malformed(what, `is not a string of at most ${lengthMax} characters`);
}

function readSignedEntry(fields: Fields): SignedEntry {
  const entry = readObject(fields['entry'], 'entry', ['version', ...ENTRY]);
  return {
    signedSnapshot: readSignedSnapshot(fields['signedSnapshot'], 'signedSnapshot'),
    entry: { version: readNumber(entry['version'], 'entry.version'), ...readEntry(entry, 'entry') },
    history: readDigests(fields['history'], 'history'),
  };
}

function readProvenEntry(json: unknown): ProvenEntry {
  const fields = readObject(json, 'before', [...ENTRY, 'history']);
  return { ...readEntry(fields, 'before'), history: readDigests(fields['history'], 'before.history') };
}

function readEntry(fields: Fields, what: string): Entry {
  return {
    eventDigest: readDigest(fields['eventDigest'], `${what}.eventDigest`),
    ...readEntryRest(fields, what),
  };
}

function readStep(json: unknown): HyperStep {
  const { version, hyper } = readObject(json, 'a step', ['version', 'hyper']);
  return { version: version === null ? null : readNumber(version, 'version'), hyper: readHyper(hyper) };
}

function readLater(json: unknown): ExtensionProof {
  const { size, hashes } = readObject(json, 'later', ['size', 'hashes']);
  return { size: readNumber(size, 'later.size'), hashes: readDigests(hashes, 'later.hashes') };
}

function readRawEntry(json: unknown): RawEntry {
  const { version, entry, history } = readObject(json, 'an entry', RAW_ENTRY);
  return {
    version: readNumber(version, 'version'),
    entry: readEntries(entry, 1),
    history: readDigests(history, 'history'),
  };
}

function readRawEvent(json: unknown): RawEvent {
  const { header, ...entry } = readObject(json, 'an event', [...RAW_ENTRY, 'header']);
  return { ...readRawEntry(entry), header: readBase64(header, 'header') };
}

function readIndexBefore(json: unknown): IndexBefore {
  const { headers, tree } = readObject(json, 'index', ['headers', 'tree']);
  const list = readList(headers, 'index.headers', BATCH_EVENTS_MAX);
  return { headers: list.map((header) => readBase64(header, 'a header')), tree: parseTree(tree) };
}

/** Reads the entries of a batch and possibly the next one. */
function readEntries(json: unknown, countMax = BATCH_EVENTS_MAX + 1): Uint8Array {
  const isShort = typeof json === 'string' && json.length <= 2 * countMax * ENTRY_BYTES;
  const entries = isShort ? decodeBase64(json) : undefined;
  const count = (entries?.length ?? 0) / ENTRY_BYTES;
  if (entries === undefined || !Number.isInteger(count) || count < 1 || count > countMax) {
    throw malformed('entries', `are not the base64 of 1 to ${countMax} entries of ${ENTRY_BYTES} bytes`);
  }
  return entries;
}
