// Builds evidence against an invalid batch. It rests on the segment's head, because the end of the
// batch may be unsigned.
import { encodeHex } from '../../core/crypto/encoding.ts';
import { type Verifier } from '../../core/crypto/vkey.ts';
import {
  EVIDENCE_BYTES_MAX,
  falseLink,
  type FalseBatchInput,
  type RawEvent,
  falseBatch,
  falseCheckpoint,
  type RawEntry,
  falseTime,
  type Evidence,
  PRUNED_ITEMS_MAX,
} from '../../core/verify/evidence/evidence.ts';
import { type Appended } from '../../core/trees/history/append.ts';
import { encodeEntry, ENTRY_BYTES } from '../../core/trees/history/entry.ts';
import { consistencyProof, inclusionProof, type HistoryView } from '../../core/trees/history/reader.ts';
import {
  earlierEntry,
  type Mismatch,
  type RootMismatch,
  type VerifiedBatch,
  type Replica,
} from './replica.ts';
import { endOf, entriesOf, type ReplayBatch, type Segment } from './segments.ts';
import { type Tree } from './tile-reader.ts';
import { readEvents, type ReplayedEvent } from './events.ts';
import { type LogSource } from './log-source.ts';
import { type Violation } from './public-rules.ts';
import { assert, QedError } from '../../core/base/errors.ts';
import { indexUpdates } from '../../core/verify/evidence/index-update.ts';
import { BATCH_EVENTS_MAX } from '../../core/protocol/limits.ts';
import { keysQuery } from '../../core/trees/hyper/multiproof.ts';
import { type LinkMismatch } from '../state/chains/label-index.ts';
import { DIGEST_BYTES } from '../../core/crypto/hash.ts';

export interface EvidenceContext {
  readonly log: Verifier;
  /** The checkpoint that `log` has signed for the size at which the replay starts, if known. */
  readonly earlierNote?: string | undefined;
  /** Must end where the invalid batch starts. */
  readonly replica: Replica;
  readonly source: LogSource;
  readonly segment: Segment;
  /** The events of the segment. */
  readonly events: readonly ReplayedEvent[];
  readonly proofs: Pick<Tree, 'inclusion' | 'consistency'>;
}

/** Proofs in the tree that results from appending a whole segment to the replica. */
export function proofsAfter(before: HistoryView, { history, writes }: Appended): EvidenceContext['proofs'] {
  const rows = new Map<string, Uint8Array>();
  for (const write of writes) if (write.type === 'put') rows.set(encodeHex(write.key), write.value);
  const reader = { get: (key: Uint8Array) => rows.get(encodeHex(key)) ?? before.reader.get(key) };
  const view = { hash: before.hash, history, reader };
  return {
    inclusion: (version) => Promise.resolve(inclusionProof(view, version, history.size)),
    consistency: (size) => Promise.resolve(consistencyProof(view, size, history.size)),
  };
}

/** Undefined if the rule has no kind of evidence, or the evidence is too large or unavailable. */
export async function buildEvidence(
  context: EvidenceContext,
  { rule, version }: Violation,
  mismatch: Mismatch | undefined,
): Promise<Evidence | undefined> {
  try {
    if (mismatch?.rule === 'link') return await linkEvidence(context, mismatch);
    if (mismatch) return await rootEvidence(context, mismatch.batch, mismatch);
    const { log, earlierNote, segment } = context;
    if (rule === 'time') return falseTime(log, segment.head.note, await proveBoundary(context));
    // Later segments start where the entries show the end of a batch, so this is the first one.
    if (rule === 'order' && earlierNote !== undefined)
      return falseCheckpoint(log, earlierNote, segment.head.note, await proveBoundary(context));
    const batch = segment.batches.find(({ versionFirst }) => versionFirst === version);
    return rule === 'batch-shape' && batch ? await batchEvidence(context, batch, {}) : undefined;
  } catch (error) {
    // A source must not be able to suppress a finding by failing these requests.
    if (error instanceof QedError && error.kind !== 'bug') return undefined;
    throw error;
  }
}

/** The last entry of the replica, if any, and the next one. */
function proveBoundary({ replica, segment, proofs }: EvidenceContext): Promise<RawEntry[]> {
  const { size } = replica.view.history;
  const entries = [{ version: size, entry: entriesOf(segment, size, 1) }];
  if (replica.last) entries.unshift({ version: size - 1, entry: encodeEntry(replica.last) });
  const proven = entries.map(async (one) => ({ ...one, history: await proofs.inclusion(one.version) }));
  return Promise.all(proven);
}

async function linkEvidence(
  context: EvidenceContext,
  { version, key, found, expected }: LinkMismatch,
): Promise<Evidence> {
  const isSkip = expected.position > 0 && (found.position === 0 || found.previous < expected.previous);
  const { previous } = isSkip ? expected : found;
  const other = previous < version ? await proveEvent(context, previous) : null;
  return falseLink(context.log, {
    note: context.segment.head.note,
    key,
    event: await proveEvent(context, version),
    other,
  });
}

async function proveEvent(
  { source, replica, segment, events, proofs }: EvidenceContext,
  version: number,
): Promise<RawEvent> {
  assert(source.headers !== undefined, 'a link was checked without headers');
  const entry = await earlierEntry(source, replica, segment, version);
  const event =
    events[version - segment.from] ??
    (await readEvents(source.headers, replica.view.hash, version, entry))[0]!;
  return { version, entry, header: event.headerBytes, history: await proofs.inclusion(version) };
}

async function rootEvidence(
  context: EvidenceContext,
  batch: VerifiedBatch,
  { rule, tree: before }: RootMismatch,
): Promise<Evidence | undefined> {
  const { from } = context.segment;
  const { versionFirst, entries, headers } = batch;
  const isIndex = rule === 'index-digest';
  const events = context.events.slice(versionFirst - from, endOf(batch) - from);
  const digestAt = (at: number) => entries.subarray(at * ENTRY_BYTES, at * ENTRY_BYTES + DIGEST_BYTES);
  const keys = isIndex
    ? indexUpdates(context.replica.view.hash, events).map(({ key }) => key)
    : Array.from({ length: endOf(batch) - versionFirst }, (_, at) => digestAt(at));
  // Pruning to so many keys would take much memory, and exceed the size limit.
  if (keys.length > PRUNED_ITEMS_MAX / 4) return undefined;
  const tree = before.prune(keysQuery(keys));
  if (tree.length > PRUNED_ITEMS_MAX) return undefined;
  return batchEvidence(context, batch, isIndex ? { tree, headers } : { tree });
}

async function batchEvidence(
  { log, replica: { view, last }, segment, proofs }: EvidenceContext,
  batch: ReplayBatch,
  trees: Pick<FalseBatchInput, 'tree' | 'headers'>,
): Promise<Evidence | undefined> {
  const { history } = view;
  const { head } = segment;
  const count = batch.entries.length / ENTRY_BYTES;
  // The entry after a batch proves where the batch ended.
  const entries = entriesOf(segment, history.size, Math.min(count, BATCH_EVENTS_MAX) + 1);
  const size = history.size + entries.length / ENTRY_BYTES;
  const later = size < head.size ? { size, hashes: await proofs.consistency(size) } : null;
  const version = history.size - 1;
  const before = last
    ? { version, entry: encodeEntry(last), history: inclusionProof(view, version, history.size) }
    : null;
  const evidence = falseBatch(log, { ...trees, history, before, entries, note: head.note, later });
  return JSON.stringify(evidence, undefined, 2).length < EVIDENCE_BYTES_MAX ? evidence : undefined;
}
