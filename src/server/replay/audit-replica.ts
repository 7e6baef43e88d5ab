// An auditor's replica: the history tree, the hyper tree and the label index. It checks every link
// and both roots after every batch (apply-windows.ts).
//
// The on-disk format is the server's, without client payloads, so reopening is fast. In memory,
// entries and headers are not stored.
import { join } from 'node:path';
import { digestsOf } from '../state/balloon.ts';
import { concat, concatAll, equalBytes } from '../../core/crypto/encoding.ts';
import { type Hash } from '../../core/crypto/hash.ts';
import { assert } from '../../core/base/errors.ts';
import { treesBudget } from '../../core/base/memory/machine.ts';
import { appendEntries } from '../../core/trees/history/append.ts';
import { decodeEntry, ENTRY_BYTES, sharedEntries, type Entry } from '../../core/trees/history/entry.ts';
import { consistencyProof, entryAt, rootAt, type HistoryView } from '../../core/trees/history/reader.ts';
import { type HyperLeaf } from '../../core/trees/hyper/verify.ts';
import { hyperInMemory } from '../state/hyper-disk/in-memory.ts';
import { hyperOnDisk, type BalloonEvent, type OpenedHyper } from '../state/hyper-disk/open-hyper.ts';
import {
  openStorage,
  type ReplicaStorage,
  corruptReplica,
  openView,
  stateWrite,
} from './audit-replica-storage.ts';
import { type Mismatch, type VerifiedBatch, type Replica, type VerifiedBatches } from './replica.ts';
import { takeBatches, WindowApplier } from './apply-windows.ts';
import {
  loadView,
  planSystemEvent,
  readSystemEvents,
  type SystemRow,
  type ValidSystemEvent,
} from '../state/system-rows.ts';
import { EMPTY_VIEW } from '../../core/protocol/system-events/index.ts';

export interface ReplicaOptions {
  /** A directory. Without it, the replica is kept in memory. */
  readonly path?: string | undefined;
  /** Keeps neither index nor configuration, for a source without headers. */
  readonly publicOnly?: boolean | undefined;
  readonly hash: Hash;
  readonly onEvent?: (event: BalloonEvent) => void;
}

export interface AuditReplica extends Replica {
  /** The replica's database. Keys that start with `x` are free for rows to be deleted with it. */
  readonly store: ReplicaStorage['store'];
  /** The number of verified events. */
  readonly size: number;
  /** The number of distinct events. */
  readonly distinct: number;
  readonly rootAt: (size: number) => Uint8Array;
  /** True if the entries before and at this size are replayed, and belong to one batch. */
  readonly isInsideBatch: (size: number) => boolean;
  /** Proves that the tree of `endSize` contains the tree of `startSize`. */
  readonly consistency: (startSize: number, endSize: number) => readonly Uint8Array[];
  /** An event whose digest shares a prefix with `key`, with its first version. */
  readonly eventNear: (key: Uint8Array) => HyperLeaf;
  /** Reads the system events that changed the configuration. */
  readonly configChanges: () => Promise<readonly ValidSystemEvent[]>;
  readonly close: () => Promise<void>;
}

/** Interval at which the replay yields to the event loop. */
const YIELD_MS = 20;
/**
 * The entries and headers that are stored at once. The trees can evict leaves only in between, and
 * a segment with many labels would take them far beyond their memory.
 */
const PART_BYTES = 8 * 1024 * 1024;
/** Keeps the words of a bit set small integers. */
const WORD_BITS = 30;
/** Segment size for an audit replica. */
export const AUDIT_ENTRIES = 16_384;

export async function openReplica(options: ReplicaOptions): Promise<AuditReplica> {
  const { path, hash, onEvent = () => undefined, publicOnly = false } = options;
  const storage = await openStorage(hash, path, !publicOnly);
  try {
    const view = openView(hash, storage);
    const isLogged = ({ version, payload }: SystemRow) =>
      equalBytes(hash.digest(payload), digestsOf(entryAt(view, version)));
    const config = await loadView(hash, storage.store, isLogged);
    const persist = (): Promise<void> => storage.store.write([], { durable: true });
    const openHyper =
      path === undefined ? hyperInMemory : hyperOnDisk(join(path, 'hyper'), treesBudget().auditTrees);
    const trees = await openHyper(view, { persist, onEvent, readHeaders: storage.readHeaders ?? null });
    return createReplica({ storage, view, config, trees, publicOnly, hasEntries: path !== undefined });
  } catch (error) {
    await storage.close();
    throw error;
  }
}

interface Parts extends Pick<Replica, 'view' | 'config' | 'hasEntries'> {
  readonly trees: OpenedHyper;
  readonly storage: ReplicaStorage;
  readonly publicOnly: boolean;
}

function createReplica(parts: Parts): AuditReplica {
  const { storage, trees, hasEntries } = parts;
  const { hyper } = trees;
  const windows = new WindowApplier(hyper, parts.publicOnly ? undefined : trees.index);
  let { view, config } = parts;
  const { hash } = view;
  let last = view.history.size === 0 ? undefined : lastEntry(view);
  let mismatch: Mismatch | undefined;
  /** Only without entries: a bit for each version, set if it starts a batch. */
  const starts: number[] = [];

  function isInsideBatch(size: number): boolean {
    if (size === 0 || size >= view.history.size) return false;
    if (hasEntries) return sharedEntries(concat(entryAt(view, size - 1), entryAt(view, size)), 0, 2) === 2;
    return ((starts[Math.floor(size / WORD_BITS)] ?? 0) & (1 << (size % WORD_BITS))) === 0;
  }

  function markStart(version: number): void {
    const at = Math.floor(version / WORD_BITS);
    while (starts.length <= at) starts.push(0);
    starts[at]! |= 1 << (version % WORD_BITS);
  }

  async function apply(verified: VerifiedBatches, signal?: AbortSignal): Promise<Mismatch | undefined> {
    assert(!mismatch, 'cannot apply entries after an invalid batch');
    for (let from = 0; from < verified.batches.length;) {
      const { batches } = takeBatches(verified.batches, from, PART_BYTES);
      const applied = await applyToTrees(batches, signal);
      if (applied > 0) await persist(batches.slice(0, applied), verified);
      if (applied < batches.length) break;
      from += applied;
    }
    return mismatch;
  }

  /** Returns the number of batches before a mismatch or an abort. */
  async function applyToTrees(batches: readonly VerifiedBatch[], signal?: AbortSignal): Promise<number> {
    let applied = 0;
    let yieldAt = performance.now() + YIELD_MS;
    while (applied < batches.length && !mismatch && !signal?.aborted) {
      const result = windows.step(batches, applied);
      if (typeof result === 'number') applied += result;
      else mismatch = result;
      if (performance.now() < yieldAt) continue;
      await new Promise((resolve) => setImmediate(resolve));
      yieldAt = performance.now() + YIELD_MS;
    }
    return applied;
  }

  /** Stores the batches that are already in the trees. */
  async function persist(applied: readonly VerifiedBatch[], verified: VerifiedBatches): Promise<void> {
    const entries = concatAll(applied.map((batch) => batch.entries));
    const headers = applied.flatMap((batch) => batch.headers);
    const appended = applied.length === verified.batches.length ? verified.appended : undefined;
    const { history, writes } = appended ?? appendEntries(hash, view.history, entries);
    const rows = [...writes, stateWrite(history)];
    for (const event of verified.systemEvents) {
      if (event.version < view.history.size || event.version >= history.size || event.view === config)
        continue;
      rows.push(...event.writes);
      config = event.view;
    }
    await storage.append(entries, headers, rows);
    view = { ...view, history };
    last = decodeEntry(entries.subarray(-ENTRY_BYTES));
    if (!hasEntries) for (const { versionFirst } of applied) markStart(versionFirst);
    // One eviction may free less memory than these batches have taken.
    for (let busy = trees.maintain(); busy; busy = trees.maintain()) await busy;
  }

  async function configChanges(): Promise<readonly ValidSystemEvent[]> {
    const changes: ValidSystemEvent[] = [];
    for await (const row of readSystemEvents(storage.store, 0, view.history.size)) {
      const planned = planSystemEvent(hash, row, changes.at(-1)?.view ?? EMPTY_VIEW);
      if (typeof planned === 'string') throw corruptReplica(planned);
      changes.push(planned);
    }
    return changes;
  }

  return {
    get view() {
      return view;
    },
    get config() {
      return config;
    },
    get last() {
      return last;
    },
    get size() {
      return view.history.size;
    },
    get distinct() {
      return hyper.size;
    },
    rootAt: (size) => rootAt(view, size),
    isInsideBatch,
    consistency: (startSize, endSize) => consistencyProof(view, startSize, endSize),
    eventNear(key) {
      const found = hyper.near(key);
      assert(found !== undefined, 'cannot pick an event from an empty replica');
      return found;
    },
    store: storage.store,
    hasEntries,
    configChanges,
    apply,
    async close() {
      await trees.close();
      await storage.close();
    },
  };
}

function lastEntry(view: HistoryView): Entry {
  const entry = decodeEntry(entryAt(view, view.history.size - 1));
  if (entry === undefined) throw corruptReplica('its last entry cannot be read');
  return entry;
}
