// What a replay writes to: a node's state machine, or an auditor's trees (audit-replica.ts).
import { type ImportingState } from '../state/state-machine.ts';
import { type Appended } from '../../core/trees/history/append.ts';
import { type Entry } from '../../core/trees/history/entry.ts';
import { entryAt, inclusionProof, type HistoryView } from '../../core/trees/history/reader.ts';
import { type HyperTree } from '../../core/trees/hyper/tree.ts';
import { entriesOf, type Segment, type ReplayBatch } from './segments.ts';
import { type NewPayload } from '../storage/segments/types.ts';
import { type LogView } from '../../core/protocol/system-events/index.ts';
import { type ValidSystemEvent } from '../state/system-rows.ts';
import { type LinkMismatch } from '../state/chains/label-index.ts';
import { type LogSource } from './log-source.ts';
import { checkInclusion } from '../../core/trees/history/verify.ts';
import { leafHash } from '../../core/trees/history/merkle.ts';
import { QedError } from '../../core/base/errors.ts';

export interface Replica {
  readonly view: HistoryView;
  readonly last: Entry | undefined;
  /** False if `view` has only hashes, so that old entries must be fetched again. */
  readonly hasEntries: boolean;
  /** Makes entries that may be evicted readable through `view`. */
  readonly load?: ImportingState['entries']['load'];
  /** The configuration after the last entry. */
  readonly config: LogView;
  /** Called before `apply`, so that no entry lacks its payload after a crash. */
  readonly addPayloads?: (rows: readonly NewPayload[]) => Promise<void>;
  /** Applies batches up to the first that does not reproduce its links and roots. */
  readonly apply: (verified: VerifiedBatches, signal?: AbortSignal) => Promise<Mismatch | undefined>;
}

export interface VerifiedBatch extends ReplayBatch {
  /** Empty if the source has no headers. */
  readonly headers: readonly Uint8Array[];
}

export interface VerifiedBatches {
  readonly batches: readonly VerifiedBatch[];
  /** The history tree after all batches, if it is already computed. */
  readonly appended: Appended | undefined;
  readonly systemEvents: readonly ValidSystemEvent[];
}

export type Mismatch = { readonly batch: VerifiedBatch } & (
  | RootMismatch
  | ({ readonly rule: 'link' } & LinkMismatch)
);

export interface RootMismatch {
  readonly rule: 'hyper-digest' | 'index-digest';
  readonly recomputed: Uint8Array;
  /** The tree before the batch. */
  readonly tree: HyperTree;
}

/** Segment size for a state machine. Larger imports rehash fewer nodes, but hold more headers. */
export const IMPORT_ENTRIES = 32_768;

/** Needs headers. May check the roots only at the end of a segment. Throws on a mismatch. */
export async function openStateReplica(state: ImportingState): Promise<Replica> {
  // An interrupted replay has stored payloads ahead of their entries. This one may follow another
  // history, or end earlier, and a stored payload is never replaced.
  await state.maintenance.discardWithoutEntries();
  const { balloon } = state;
  return {
    get view() {
      return balloon.view;
    },
    get last() {
      return balloon.snapshot;
    },
    hasEntries: true,
    load: (versions, read) => state.entries.load(versions, read),
    get config() {
      return state.view;
    },
    addPayloads(rows) {
      state.maintenance.add(rows);
      return state.flush();
    },
    async apply({ batches, appended, systemEvents }) {
      const next = balloon.appliedIndex + 1;
      const indexed = batches.map((batch, at) => ({ ...batch, index: next + at }));
      const systemPayloads = new Map(systemEvents.map(({ version, payload }) => [version, payload]));
      await state.importBatches(indexed, systemPayloads, appended);
      return undefined;
    },
  };
}

/** A verified entry in or before the segment. */
export async function earlierEntry(
  source: LogSource,
  { view, hasEntries, load }: Replica,
  segment: Segment,
  version: number,
): Promise<Uint8Array> {
  if (version >= segment.from) return entriesOf(segment, version, 1);
  if (load) return load([version], () => entryAt(view, version));
  if (hasEntries) return entryAt(view, version);
  const entry = await source.entries(version, version + 1);
  const {
    hash,
    history: { size, root },
  } = view;
  if (checkInclusion(hash, leafHash(hash, entry), version, size, inclusionProof(view, version, size), root))
    return entry;
  throw new QedError('history-mismatch', `the entry at version ${version} does not match the signed root`);
}
