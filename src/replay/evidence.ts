// Builds evidence against an invalid batch. It rests on the segment's head, because the end of the
// batch may be unsigned.
import { encodeHex } from '../crypto/encoding.ts';
import { type Verifier } from '../crypto/vkey.ts';
import {
  EVIDENCE_BYTES_MAX,
  falseLink,
  type FalseBatchInput,
  type RawEvent,
  falseBatch,
  falseTime,
  hyperMismatch,
  type Evidence,
} from '../verify/evidence/evidence.ts';
import { type Appended } from '../trees/history/append.ts';
import { decodeEntry, encodeEntry, ENTRY_BYTES } from '../trees/history/entry.ts';
import { consistencyProof, inclusionProof, type HistoryView } from '../trees/history/reader.ts';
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
import { assert, QedError } from '../base/errors.ts';
import { indexUpdates } from '../verify/evidence/index-update.ts';
import { BATCH_EVENTS_MAX } from '../protocol/limits.ts';
import { TREE_ITEMS_MAX } from '../protocol/proofs/multiproof.ts';
import { keysQuery } from '../trees/hyper/multiproof.ts';
import { type LinkMismatch } from '../state/chains/label-index.ts';

export interface EvidenceOptions {
  readonly log: Verifier;
  /** Larger batches get no `false-batch` evidence, which can take megabytes. */
  readonly eventsMax?: number | undefined;
}

export interface EvidenceContext extends EvidenceOptions {
  /** Must end where the invalid batch starts. */
  readonly replica: Replica;
  readonly source: LogSource;
  readonly segment: Segment;
  /** Those of the segment. */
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
    if (mismatch)
      return await (rule === 'hyper-digest' ? hyperEvidence : indexEvidence)(
        context,
        mismatch.batch,
        mismatch,
      );
    if (rule === 'time') return await timeEvidence(context);
    const batch = context.segment.batches.find(({ versionFirst }) => versionFirst === version);
    return rule === 'batch-shape' && batch ? await batchEvidence(context, batch, {}) : undefined;
  } catch (error) {
    // A source must not be able to suppress a finding by failing these requests.
    if (error instanceof QedError && error.kind !== 'bug') return undefined;
    throw error;
  }
}

async function timeEvidence({ log, replica, segment, proofs }: EvidenceContext): Promise<Evidence> {
  const { size } = replica.view.history;
  const entries = [{ version: size, entry: entriesOf(segment, size, 1) }];
  if (replica.last) entries.unshift({ version: size - 1, entry: encodeEntry(replica.last) });
  const proven = entries.map(async (one) => ({ ...one, history: await proofs.inclusion(one.version) }));
  return falseTime(log, segment.head.note, await Promise.all(proven));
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

async function hyperEvidence(
  context: EvidenceContext,
  batch: VerifiedBatch,
  { recomputed, tree }: RootMismatch,
): Promise<Evidence | undefined> {
  const { signed } = context.segment.head;
  const evidence = await batchEvidence(context, batch, { tree });
  if (evidence || !signed) return evidence;
  const entry = { version: endOf(batch) - 1, ...decodeEntry(batch.entries.subarray(-ENTRY_BYTES))! };
  const history = await context.proofs.inclusion(entry.version);
  return hyperMismatch(context.log, { signedSnapshot: signed, entry, history }, recomputed);
}

async function indexEvidence(
  context: EvidenceContext,
  batch: VerifiedBatch,
  { tree }: RootMismatch,
): Promise<Evidence | undefined> {
  const { from } = context.segment;
  const events = context.events.slice(batch.versionFirst - from, endOf(batch) - from);
  const keys = indexUpdates(context.replica.view.hash, events).map(({ key }) => key);
  if (keys.length > TREE_ITEMS_MAX) return undefined;
  const index = { headers: batch.headers, tree: tree.prune(keysQuery(keys)) };
  return index.tree.length > TREE_ITEMS_MAX ? undefined : batchEvidence(context, batch, { index });
}

async function batchEvidence(
  { log, eventsMax = Infinity, replica: { view, last }, segment, proofs }: EvidenceContext,
  batch: ReplayBatch,
  trees: Pick<FalseBatchInput, 'tree' | 'index'>,
): Promise<Evidence | undefined> {
  const { history } = view;
  const { head } = segment;
  const count = batch.entries.length / ENTRY_BYTES;
  if (count > eventsMax) return undefined;
  // The entry after a batch proves where the batch ended.
  const entries = entriesOf(segment, history.size, Math.min(count, BATCH_EVENTS_MAX) + 1);
  const size = history.size + entries.length / ENTRY_BYTES;
  const later = size < head.size ? { size, hashes: await proofs.consistency(size) } : undefined;
  const version = history.size - 1;
  const before = last && {
    snapshot: { ...last, version, historyDigest: history.root },
    audit: inclusionProof(view, version, history.size),
  };
  const evidence = falseBatch(log, {
    ...trees,
    history,
    before: before ?? null,
    entries,
    note: head.note,
    later,
  });
  return JSON.stringify(evidence, undefined, 2).length < EVIDENCE_BYTES_MAX ? evidence : undefined;
}
