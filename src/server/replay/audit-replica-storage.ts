// Storage for an auditor's replica. Corruption here is local and does not implicate the log.
import { join } from 'node:path';
import { concat, encodeU64, equalBytes, readU64, U64_BYTES } from '../../core/crypto/encoding.ts';
import { type Hash } from '../../core/crypto/hash.ts';
import { QedError } from '../../core/base/errors.ts';
import { type History } from '../../core/trees/history/append.ts';
import { HISTORY_PREFIX } from '../../core/trees/history/store-layout.ts';
import { openHistory } from '../../core/trees/history/open.ts';
import { TILE_LEVELS } from '../../core/trees/history/position.ts';
import { type HistoryView, historyCache } from '../../core/trees/history/reader.ts';
import { makeDirectory } from '../../core/base/make-directory.ts';
import { storeError } from '../storage/level-errors.ts';
import { openLevelStore } from '../storage/level.ts';
import { openMemoryStore } from '../storage/memory.ts';
import { type Store, type Write } from '../storage/store.ts';
import { type ReadHeaders } from '../state/hyper-disk/rebuild-hyper.ts';
import { headerRunOf } from '../state/chains/label-index.ts';
import { openSegments, type Segments } from '../storage/segments/open.ts';
import { diskFiles } from '../storage/segments/disk-files.ts';
import { nodeDisk } from '../storage/disk.ts';

/** u64 size ‖ root. */
const STATE = Uint8Array.of(0x72);

export interface ReplicaStorage {
  readonly store: Store;
  readonly reader: HistoryView['reader'];
  /** Undefined unless headers are stored. */
  readonly readHeaders?: ReadHeaders;
  /** Atomically stores entries, their headers and rows. */
  readonly append: (
    entries: Uint8Array,
    headers: readonly Uint8Array[],
    writes: readonly Write[],
  ) => Promise<void>;
  readonly close: () => Promise<void>;
}

/** Without a path, only hash tiles are kept. They are all that roots and proofs need. */
export async function openStorage(
  hash: Hash,
  path: string | undefined,
  hasHeaders: boolean,
): Promise<ReplicaStorage> {
  if (path === undefined) return rowStorage(openMemoryStore(), isNoEntry);
  await makeDirectory(path, 0o700).catch((error: unknown) => Promise.reject(storeError(path, error)));
  const store = await openLevelStore(join(path, 'db'), {
    cacheBytes: CACHE_BYTES,
    writeBufferBytes: CACHE_BYTES,
  });
  if (!hasHeaders) return rowStorage(store, () => true);
  try {
    return segmentStorage(
      store,
      await openSegments({ store, hash, files: diskFiles(nodeDisk, join(path, 'segments')) }),
    );
  } catch (error) {
    await store.close();
    throw error;
  }
}

function rowStorage(store: Store, isKept: (write: Write) => boolean): ReplicaStorage {
  return {
    store,
    reader: store,
    append: (_entries, _headers, writes) => store.write(writes.filter(isKept), { durable: false }),
    close: () => store.close(),
  };
}

function segmentStorage(store: Store, segments: Segments): ReplicaStorage {
  const { entries: stored, writeBuffer } = segments;
  return {
    store,
    reader: { get: writeBuffer.get, entries: (from, to) => stored.entries(from, to) },
    readHeaders: (from, to) => headerRunOf(stored.headers(from, to), stored.entries(from, to)),
    append(entries, headers, writes) {
      stored.append(entries, headerRunOf(headers, entries));
      writeBuffer.add(writes.filter(isNoEntry));
      return writeBuffer.flush({ durable: false });
    },
    close: () => segments.close().finally(() => store.close()),
  };
}

function isNoEntry({ key }: Write): boolean {
  return key[0] !== HISTORY_PREFIX || key[1]! < TILE_LEVELS;
}

/** Must be written together with the entries that led to this state. */
export function stateWrite({ size, root }: History): Write {
  return { type: 'put', key: STATE, value: concat(encodeU64(size), root) };
}

/** Size of each cache. */
const CACHE_BYTES = 8 * 1024 * 1024;

export function openView(hash: Hash, { store, reader }: ReplicaStorage): HistoryView {
  const state = store.get(STATE) ?? encodeU64(0);
  const size = readU64(state);
  if (size === undefined) throw corruptReplica('its size cannot be read');
  const history = openHistory(hash, reader, size);
  if (size > 0 && !equalBytes(state.subarray(U64_BYTES), history.root))
    throw corruptReplica('its tiles do not match its root');
  return { hash, history, reader, cache: historyCache(CACHE_BYTES) };
}

export function corruptReplica(reason: string): QedError {
  return new QedError('store-corrupt', `the auditor's replica is corrupt: ${reason}`, {
    hint: 'Remove "replica" from the state directory, to replay the log from the beginning.',
  });
}
