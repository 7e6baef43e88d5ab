// The state of a node on its store: the balloon, and the tables of records and of request keys.
// `openStateMachine` opens it (open-state-machine.ts).
//
// Records must already be durable in a replicated log. `applyAll` resolves when they are visible,
// and its writes are collected until `flush`. This saves many writes, because most rows at the end
// of the history tree are replaced a few records later. A crash may lose the latest writes, but
// never a part in the middle: each flush is atomic and includes the position. After a failed flush,
// later writes are rejected until the log is reopened.
import { type Verifier } from './authenticity/verifier.ts';
import { type Plan, type TreeReader } from './balloon.ts';
import { type AppliedRecords } from './applied-records.ts';
import { type Comparison, type AppendRequest, type LogRecord } from './record.ts';
import { type IdempotencyTable, type Outcome } from './idempotency.ts';
import { type Hash } from '../../core/crypto/hash.ts';
import { type QedError } from '../../core/base/errors.ts';
import { HISTORY_PREFIX } from '../../core/trees/history/store-layout.ts';
import { type PayloadMaintenance, type PayloadReader } from './payloads.ts';
import type { BalloonEvent, OpenedHyper, OpenHyper } from './hyper-disk/open-hyper.ts';
import { type RemoteSegments } from '../storage/cold/fetch-blocks.ts';
import { type Store, type Write } from '../storage/store.ts';
import { type Table, type TableType } from './table.ts';
import { type LogView } from '../../core/protocol/system-events/index.ts';
import { type Appended } from '../../core/trees/history/append.ts';
import { type SegmentFiles } from '../storage/segments/types.ts';
import { type EncodedBatch } from './batch.ts';
import { type SystemRow } from './system-rows.ts';
import { type TenantOf } from '../../core/protocol/tenant-cache.ts';
import { type EntryReader } from '../storage/segments/entries.ts';
import { type SealedMaintenance, type SealedReader } from '../storage/segments/sealer.ts';
import { type ColumnMaintenance } from '../storage/column-cache/column-cache.ts';
import { type Searcher } from '../storage/column-cache/searcher.ts';
import { type SegmentsOptions } from '../storage/segments/open.ts';

export type { BalloonEvent } from './hyper-disk/open-hyper.ts';

/** Tiles make up most of the store. They are verified on read, so a loss is detected. */
export const VERIFIED_ROWS: readonly Uint8Array[] = [Uint8Array.of(HISTORY_PREFIX)];

export interface StateMachineOptions {
  readonly store: Store;
  /** Holds entries, headers and payloads. By default they are kept inside the store. */
  readonly files?: SegmentFiles | undefined;
  /** The versions in a segment of a new log. Only tests change the default. */
  readonly segmentLength?: number | undefined;
  /** Supplies evicted segments. */
  readonly remote?: RemoteSegments | undefined;
  /**
   * Runs searches and column builds: `threadJobs` or `inlineJobs` of
   * src/server/storage/column-cache.
   */
  readonly columnJobs?: SegmentsOptions['columnJobs'];
  readonly hash: Hash;
  /** The tables of the features. They must be the same on all nodes of a log, at every start. */
  readonly tables: readonly TableType[];
  /** Opens the hyper trees, like `hyperOnDisk`. By default they are computed from all entries. */
  readonly openHyper?: OpenHyper | undefined;
  /**
   * How many records are retained (applied-records.ts). Must be the same on all nodes of a cluster.
   */
  readonly recordWindow?: number;
  /** Reports rebuild progress, corrupt images and failed image writes. */
  readonly onEvent?: (event: BalloonEvent) => void;
}

/** The result of a record. */
export interface Applied {
  /** The last version after the record; -1 if the log is still empty. */
  readonly snapshot: { readonly version: number };
  /** One outcome per request. */
  readonly outcomes: readonly Outcome[];
}

export interface NextRecord {
  readonly index: number;
  readonly payload: Uint8Array;
}

/** The applied state. Whatever is read in one turn of the event loop describes the same record. */
export interface StateReader {
  /** The three trees, which prove what the other members return. */
  readonly balloon: TreeReader;
  /** Everything up to this index of the replicated log is applied. */
  readonly position: number;
  /** How many records were applied. */
  readonly count: number;
  /** The peer version that all members support. 0 until a new or restored log records one. */
  readonly clusterVersion: number;
  /** The lowest valid sequence of the archive's manifest. A lower one is a rollback. */
  readonly archiveFloor: number;
  /** The stored entries and headers, unverified. Read only versions below `balloon.size`. */
  readonly entries: EntryReader;
  readonly sealed: SealedReader;
  readonly payloads: PayloadReader;
  /** Checks the stored entries and payloads against the history tree. */
  readonly verifier: Verifier;
  readonly search: Searcher;
  /** The payload of a system event, checked against its entry. Undefined for other versions. */
  readonly systemPayload: (version: number) => Uint8Array | undefined;
  /** The system events in [from, to). */
  readonly systemEvents: (from: number, to: number) => AsyncIterable<SystemRow>;
  readonly tenantOf: TenantOf;
  /** Recent records, to drop a retried proposal. An import replaces it, so keep no reference. */
  readonly records: Pick<AppliedRecords, 'find' | 'window' | 'isLate' | 'table'>;
  /** Recent idempotency keys, to drop a retried request. An import replaces it too. */
  readonly idempotency: Pick<IdempotencyTable, 'table' | 'row'>;
  /** The configuration that the system events have set so far. */
  readonly view: LogView;
  /** The queries of one of `options.tables`. */
  readonly table: <T extends Table>(type: TableType<T>) => Omit<T, keyof Table>;
  /** The state digest after this many records, or undefined if it is not known. */
  readonly stateDigest: (number: number) => Uint8Array | undefined;
  /** True during an import, while the tables do not match the trees. */
  readonly isImporting: boolean;
  /** The last expiry cutoff that was applied since the start, or 0. */
  readonly expiryCutoff: number;
  /** True from a restore of a backup until an administrator confirms that payloads may expire. */
  readonly isExpiryPaused: boolean;
  /** How this node has diverged from the cluster, if it has. It must then stop serving. */
  readonly divergence: QedError | undefined;
  /** The first version of the batch that contains `version`. */
  readonly batchStart: (version: number) => Promise<number>;
  /**
   * The last version of the batch that contains `version`. Its snapshot is the first that covers
   * it.
   */
  readonly batchEnd: (version: number) => Promise<number>;
  /** How many events the records up to `index` have added. Unknown before the start. */
  readonly eventsBy: (index: number) => number | undefined;
  /** All rows of the database, as of one record. */
  readonly rows: () => ReturnType<Store['range']>;
}

/** Changes how this node stores its state, but never the replicated state itself. */
export interface MaintainedState
  extends StateReader, Pick<OpenedHyper, 'imagedSize' | 'imageTrees' | 'pinTreeFiles' | 'keysPerGib'> {
  readonly sealed: SealedMaintenance;
  /** Adds, purges and expires the payloads that `payloads` reads. */
  readonly maintenance: PayloadMaintenance;
  readonly columns: ColumnMaintenance;
  /**
   * Flushes the write buffer. With `durable`, everything applied so far survives a power failure.
   */
  readonly flush: (options?: { readonly durable: boolean }) => Promise<void>;
}

/** Advances the state by verified batches from a peer or an archive, instead of by records. */
export interface ImportingState extends MaintainedState {
  /**
   * Imports batches in one write, after checking their headers, links, system events and final
   * roots. Batches before the first invalid one are kept. Intermediate roots are not recomputed:
   * the cluster did so before signing, and auditors do too.
   *
   * Add client payloads first. Absent ones are recorded as missing, unless they are erased or have
   * expired by `now`.
   *
   * The caller must have verified the entries. `appended` avoids hashing them again.
   */
  readonly importBatches: (
    batches: readonly EncodedBatch[],
    systemPayloads?: ReadonlyMap<number, Uint8Array>,
    appended?: Appended,
  ) => Promise<void>;
  /**
   * Starts an import by replacing the idempotency table with a peer's rows, numbered from `first`.
   * No record can be applied until `finishImport`, even after a crash.
   */
  readonly importRequests: (first: number, pieces: AsyncIterable<readonly Uint8Array[]>) => Promise<void>;
  /** Gives the last batch its record's index, because a replay numbers batches consecutively. */
  readonly importLastIndex: (index: number) => void;
  /** Sets `isExpiryPaused`, as the source of the data requires. The next flush stores it. */
  readonly importExpiryPause: (isPaused: boolean) => void;
  /** Ends an import after its last batch, and makes the state durable as of `position`. */
  readonly finishImport: (
    position: number,
    records: readonly Write[],
    clusterVersion?: number,
    archiveFloor?: number,
  ) => Promise<void>;
}

/** The whole, for its owner and the write path. Give everything else one of the parts above. */
export interface StateMachine extends ImportingState, Pick<OpenedHyper, 'prefetch'> {
  /**
   * Applies as many leading records as fit in one write (at least one) and resolves with their
   * count. Duplicate, stale and malformed records are skipped. If a state comparison fails, this
   * and all later calls reject with `diverged`. An unknown record rejects with `upgrade-required`.
   */
  readonly applyAll: (records: readonly NextRecord[]) => Promise<number>;
  /** Advances the position over indexes that contain no records. */
  readonly skipTo: (index: number) => void;
  /**
   * Encodes a record for this node to propose, as of the current `count`. Applying the last such
   * record has the same effect as on any node, but repeats no work that its parsers have done.
   */
  readonly encode: (
    record: LogRecord,
    nonce: Uint8Array,
  ) => { readonly payload: Uint8Array; readonly id: string };
  /**
   * Speculatively plans a record while it is being replicated, with no visible effect. `applyAll`
   * reuses the plan if this record is next, and discards it otherwise. Returns the planned
   * snapshot, if the record adds events.
   */
  readonly prepare: (payload: Uint8Array) => Plan['snapshot'] | undefined;
  /** Registers a listener for malformed records. It must not throw. */
  readonly onMalformed: (listener: (error: QedError) => void) => void;
  /**
   * The result of a record, even if it was imported from a peer. Undefined if it is not applied yet
   * or has left the deduplication window.
   */
  readonly find: (id: string, requests: readonly AppendRequest[]) => Applied | undefined;
  /**
   * Compares the state of other nodes with this one. If they differ, rejects with `diverged`, and
   * so do all later calls.
   */
  readonly compare: (theirs: Comparison) => Promise<void>;
  readonly close: () => Promise<void>;
}
