// An engine totally orders records across all nodes and makes them durable. There are two
// implementations: embedded Raft (embedded/) and an external etcd cluster (etcd/).
//
// Guarantees:
// - Every node sees the same records in the same order, at the same increasing indexes.
// - A record returned by `committed` is durable on a majority and never changes index.
//
// A submitted record may be lost or duplicated. Nodes therefore resubmit a record until it commits
// and deduplicate by record id when applying.
import { type QedError } from '../../core/base/errors.ts';
import { type Peer } from './peers/peer.ts';

export interface CommittedRecord {
  readonly index: number;
  readonly payload: Uint8Array;
}

/** The records after an index, or a notice that they were compacted. */
export type Committed =
  /** All records up to `upTo`. May be empty, because engines have internal entries. */
  | { readonly records: readonly CommittedRecord[]; readonly upTo: number }
  /** The caller must catch up to `missing` from its peers, then resume from there. */
  | { readonly missing: number };

export interface EngineStatus {
  /**
   * Identifies the current proposal route, e.g. term and leader. Undefined if there is none. When
   * it changes, in-flight records may be lost and must be resubmitted.
   */
  readonly routeId: string | undefined;
  /**
   * True on at most one node of the cluster. This node publishes snapshots and compares digests.
   */
  readonly isLeader: boolean;
  /** Increases on every leader change. */
  readonly term: number;
  /** The highest known commit index. */
  readonly committed: number;
  /** Upper bound on the committed records not yet delivered to the caller. */
  readonly behind: number;
  /** A fatal error, such as a full disk. The engine must be reopened. */
  readonly failure: QedError | undefined;
}

export interface Engine {
  /**
   * The engine's current state. Read the fields at once: `committed` and `behind` may change in
   * place.
   */
  readonly status: () => EngineStatus;
  /**
   * Subscribes to changes of `routeId`, `isLeader`, `term` or `failure`. Returns an unsubscribe
   * function.
   */
  readonly onChange: (listener: () => void) => () => void;
  /**
   * Submits a record of at most 4 MiB without waiting. False means it was dropped; true does not
   * guarantee a commit. The caller must not modify the bytes afterwards.
   */
  readonly submit: (record: Uint8Array) => boolean;
  /**
   * Resolves when something after the index `from` is committed, with about 8 MiB at most. The
   * caller must have applied everything up to `from`. Only one call may be pending at a time.
   * Rejects with `status().failure`, or with `store-closed` after `close`.
   */
  readonly committed: (from: number) => Promise<Committed>;
  /**
   * Stands in for `committed` while an import is unfinished. Returns the index that the import must
   * reach, at least `from`. A change of leader can lower it. Only an engine that needs the caller's
   * acknowledgements to commit has this method and the next.
   */
  readonly importGoal?: (from: number) => number;
  /**
   * Takes note that an unfinished import has durably stored all events up to the record `index`,
   * and more, so that a peer at that index cannot finish it.
   */
  readonly onImportAhead?: (index: number) => void;
  /**
   * Resolves with an index. A node that has applied it sees everything that was acknowledged before
   * the call.
   */
  readonly readIndex: (signal?: AbortSignal) => Promise<number>;
  /**
   * Allows the engine to delete records up to `upTo`, which this node has stored durably. With
   * `isErased`, deletes them immediately, even if lagging peers still need them.
   */
  readonly compact: (upTo: number, isErased?: boolean) => Promise<void>;
  /**
   * Prepares to erase records from the local disk. Compacting to the returned index with `isErased`
   * removes everything written before this call.
   */
  readonly rollSegment: () => Promise<number>;
  /** Transfers leadership if another node is eligible. */
  readonly resign: (signal?: AbortSignal) => Promise<void>;
  /** The other members, as this node's own replicated log names them. */
  readonly peers: () => readonly Peer[];
  /** Resigns, stops and rejects pending calls. A second call waits for the first. */
  readonly close: () => Promise<void>;
}
