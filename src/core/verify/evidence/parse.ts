// Parses evidence documents (evidence.ts). verify.ts verifies them. Browser-safe.
import { decodeBase64 } from '../../crypto/encoding.ts';
import { NOTE_BYTES_MAX } from '../../crypto/note.ts';
import { ENTRY_BYTES } from '../../trees/history/entry.ts';
import { EVIDENCE_FORMAT, type EvidenceKind, PRUNED_ITEMS_MAX } from './evidence.ts';
import {
  readBase64,
  guarded,
  malformed,
  readDigest,
  readDigests,
  readNumber,
  object,
  list,
  nullable,
  text,
  type Parsed,
  type Shape,
  pair,
} from '../../protocol/proofs/proof.ts';
import { BATCH_EVENTS_MAX } from '../../protocol/limits.ts';
import { readTreeItem } from '../../protocol/proofs/multiproof.ts';
import { fieldsOf } from '../../base/json.ts';

const TEXT_MAX = 1_024;
const note = text(NOTE_BYTES_MAX);
const RAW_ENTRY = {
  version: readNumber,
  entry: (json: unknown) => readEntries(json, 1),
  history: readDigests,
};
const rawEvent = object('an event', { ...RAW_ENTRY, header: readBase64 });

const FIELDS = {
  'split-view': { notes: pair(note) },
  inconsistent: { notes: pair(note), startRoot: nullable(readDigest), hashes: readDigests },
  'false-batch': {
    note,
    later: nullable(object('later', { size: readNumber, hashes: readDigests })),
    peaks: readDigests,
    before: nullable(object('an entry', RAW_ENTRY)),
    // A batch, and possibly the next entry.
    entries: (json) => readEntries(json, BATCH_EVENTS_MAX + 1),
    tree: list(readTreeItem, PRUNED_ITEMS_MAX),
    headers: nullable(list(readBase64, BATCH_EVENTS_MAX)),
  },
  'false-checkpoint': { notes: pair(note), entries: pair(object('an entry', RAW_ENTRY)) },
  'false-link': { note, key: readDigest, event: rawEvent, other: nullable(rawEvent) },
  'false-time': { note, entries: list(object('an entry', RAW_ENTRY), 2) },
  'refused-proof': { eventDigest: readDigest, response: (json) => json, code: text(TEXT_MAX) },
} satisfies Record<EvidenceKind, Shape>;

export type EvidenceOf<Kind extends EvidenceKind> = Parsed<(typeof FIELDS)[Kind]> & { readonly kind: Kind };
/** An evidence document, parsed but not verified. */
export type ParsedEvidence = { [Kind in EvidenceKind]: EvidenceOf<Kind> }[EvidenceKind];

/**
 * Parses evidence from any result of JSON.parse. Throws `proof-malformed` unless it has the
 * documented form.
 */
export function parseEvidence(json: unknown): ParsedEvidence {
  return guarded(() => {
    const { kind, format } = fieldsOf(json);
    if (!isKind(kind)) throw malformed('kind', `is none of ${Object.keys(FIELDS).join(', ')}`);
    if (format !== EVIDENCE_FORMAT) throw malformed('format', `is not ${EVIDENCE_FORMAT}`);
    const shape: Shape = { format: () => format, kind: () => kind, vkey: text(TEXT_MAX), ...FIELDS[kind] };
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- has the fields of its kind
    return object('the evidence', shape)(json) as ParsedEvidence;
  });
}

function isKind(json: unknown): json is EvidenceKind {
  return typeof json === 'string' && Object.hasOwn(FIELDS, json);
}

function readEntries(json: unknown, countMax: number): Uint8Array {
  const isShort = typeof json === 'string' && json.length <= 2 * countMax * ENTRY_BYTES;
  const entries = isShort ? decodeBase64(json) : undefined;
  const count = (entries?.length ?? 0) / ENTRY_BYTES;
  if (entries === undefined || !Number.isInteger(count) || count < 1 || count > countMax) {
    throw malformed('entries', `are not the base64 of 1 to ${countMax} entries of ${ENTRY_BYTES} bytes`);
  }
  return entries;
}
