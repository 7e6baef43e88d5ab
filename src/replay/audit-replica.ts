// An auditor's replica: the history tree, the hyper tree and the label index. It checks every link
// and both roots after every batch, because a false root can be temporary.
//
// The on-disk format is the server's, without client payloads, so reopening is fast. In memory,
// entries and headers are not stored.
import { join } from 'node:path';
import { digestsOf } from '../state/balloon.ts';
import { concat, concatAll, equalBytes } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { assert } from '../base/errors.ts';
import { appendEntries } from '../trees/history/append.ts';
import { decodeEntry, ENTRY_BYTES, sharedEntries, type Entry } from '../trees/history/entry.ts';
import { consistencyProof, entryAt, rootAt, type HistoryView } from '../trees/history/reader.ts';
import { type HyperLeaf } from '../trees/hyper/verify.ts';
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
import { headerRunOf, type LabelIndex } from '../state/chains/label-index.ts';
import {
  loadView,
  planSystemEvent,
  readSystemEvents,
  type SystemRow,
  type ValidSystemEvent,
} from '../state/system-rows.ts';
import { EMPTY_VIEW } from '../protocol/system-events/index.ts';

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
    const openHyper = path === undefined ? hyperInMemory : hyperOnDisk(join(path, 'hyper'));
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

/** Commits the batch to both trees, or to neither. */
function applyBatch(
  { trees: { hyper, index }, publicOnly }: Parts,
  batch: VerifiedBatch,
  entry: Entry,
): Mismatch | undefined {
  const recomputed = hyper.stage(digestsOf(batch.entries), batch.versionFirst);
  let mismatch: Mismatch | undefined;
  if (!equalBytes(recomputed, entry.hyperDigest))
    mismatch = { rule: 'hyper-digest', batch, recomputed, tree: hyper };
  else if (!publicOnly) mismatch = applyLinks(index, batch, entry);
  if (mismatch) hyper.discard();
  else hyper.commit();
  return mismatch;
}

function applyLinks(index: LabelIndex, batch: VerifiedBatch, { indexDigest }: Entry): Mismatch | undefined {
  const linked = index.check(headerRunOf(batch.headers, batch.entries), batch.versionFirst);
  if ('mismatch' in linked) return { rule: 'link', batch, ...linked.mismatch };
  if (equalBytes(linked.indexDigest, indexDigest)) {
    index.commit();
    return undefined;
  }
  index.discard();
  return { rule: 'index-digest', batch, recomputed: linked.indexDigest, tree: index.tree };
}

function createReplica(parts: Parts): AuditReplica {
  const { storage, trees, hasEntries } = parts;
  const { hyper } = trees;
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
    const applied: VerifiedBatch[] = [];
    let yieldAt = performance.now() + YIELD_MS;
    for (const batch of verified.batches) {
      if (signal?.aborted) break;
      const entry = decodeEntry(batch.entries.subarray(-ENTRY_BYTES))!;
      mismatch = applyBatch(parts, batch, entry);
      if (mismatch) break;
      last = entry;
      applied.push(batch);
      if (!hasEntries) markStart(batch.versionFirst);
      if (performance.now() < yieldAt) continue;
      await new Promise((resolve) => setImmediate(resolve));
      yieldAt = performance.now() + YIELD_MS;
    }
    if (applied.length > 0) await persist(applied, verified);
    return mismatch;
  }

  /** Stores the batches that are already in the trees. */
  async function persist(applied: readonly VerifiedBatch[], verified: VerifiedBatches): Promise<void> {
    const entries = concatAll(applied.map((batch) => batch.entries));
    const headers = applied.flatMap((batch) => batch.headers);
    const appended = applied.length === verified.batches.length ? verified.appended : undefined;
    const { history, writes } = appended ?? appendEntries(hash, view.history, entries);
    const rows = [...writes, stateWrite(history)];
    for (const event of verified.systemEvents) {
      if (event.version >= history.size || event.view === config) continue;
      rows.push(...event.writes);
      config = event.view;
    }
    await storage.append(entries, headers, rows);
    view = { ...view, history };
    await trees.maintain();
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
