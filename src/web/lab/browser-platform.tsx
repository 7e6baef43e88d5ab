// Browser implementations of storage, timers, randomness and the relay connection.
import type { Clock } from '../../core/base/clock.ts';
import { encodeHex, concat } from '../../core/crypto/encoding.ts';
import { QedError } from '../../core/base/errors.ts';
import { createLifecycle } from '../../server/storage/store-lifecycle.ts';
import { openMemoryStore } from '../../server/storage/memory.ts';
import type { Store, Write } from '../../server/storage/store.ts';
import { NONCE_BYTES } from './relay-client.ts';
import type { RelayConnection, RelayConnectionOptions } from './tab-member.ts';
import { createWorker } from '../shared/start-worker.tsx';

export function randomBytes(length: number): Uint8Array {
  return crypto.getRandomValues(new Uint8Array(length));
}

// --- time

/** A clock that is not throttled in hidden tabs (timer-worker.tsx). */
export function createWorkerClock(): Clock {
  const worker = createWorker('alarm', 'alarm.js');
  const timers = new Map<number, () => void>();
  let last = 0;
  worker.addEventListener('message', ({ data }: MessageEvent<number>) => {
    const run = timers.get(data);
    timers.delete(data);
    run?.();
  });
  function after(ms: number, run: () => void): () => void {
    const number = ++last;
    timers.set(number, run);
    worker.postMessage({ number, ms });
    return () => void timers.delete(number);
  }
  return { now: () => performance.now(), after, soon: (run) => void after(0, run) };
}

// --- the log

const ROWS = 'rows';

/**
 * A persistent store, exclusive to one tab. Opening it evicts the previous owner, which receives
 * `onTaken` and can no longer write.
 */
export async function openBrowserStore(name: string, onTaken: () => void): Promise<Store> {
  // A version upgrade waits until all other connections are closed.
  const before = await openDatabase(name);
  const { version } = before;
  before.close();
  const database = await openDatabase(name, version + 1);
  database.addEventListener('versionchange', () => {
    database.close();
    onTaken();
  });
  const memory = openMemoryStore();
  await memory.write(await readRows(database));
  const gate = createLifecycle('the database of this page');
  return {
    ...memory,
    write: (writes) =>
      gate.write(async () => {
        await writeRows(database, writes);
        await memory.write(writes);
      }),
    close: () =>
      gate.close(async () => {
        database.close();
        await memory.close();
      }),
  };
}

function openDatabase(name: string, version?: number): Promise<IDBDatabase> {
  const opening = indexedDB.open(name, version);
  opening.addEventListener('upgradeneeded', () => {
    if (!opening.result.objectStoreNames.contains(ROWS)) opening.result.createObjectStore(ROWS);
  });
  return result(opening);
}

async function readRows(database: IDBDatabase): Promise<Write[]> {
  const rows = database.transaction(ROWS).objectStore(ROWS);
  const [keys, values] = await Promise.all([result(rows.getAllKeys()), result(rows.getAll())]);
  return keys.map((key, at) => ({
    type: 'put',
    key: new Uint8Array(key as ArrayBuffer),
    value: values[at] as Uint8Array,
  }));
}

function writeRows(database: IDBDatabase, writes: readonly Write[]): Promise<void> {
  return new Promise((resolve, reject) => {
    const transaction = database.transaction(ROWS, 'readwrite');
    const fail = (): void => reject(storeError(transaction.error));
    transaction.addEventListener('complete', () => resolve());
    transaction.addEventListener('abort', fail);
    transaction.addEventListener('error', fail);
    const rows = transaction.objectStore(ROWS);
    for (const write of writes) {
      if (write.type === 'put') rows.put(write.value.slice(), write.key as BufferSource);
      else rows.delete(write.key as BufferSource);
    }
  });
}

function result<Result>(request: IDBRequest<Result>): Promise<Result> {
  return new Promise((resolve, reject) => {
    request.addEventListener('success', () => resolve(request.result));
    request.addEventListener('error', () => reject(storeError(request.error)));
  });
}

function storeError(cause: unknown): QedError {
  return new QedError('store-failed', 'cannot access browser storage', {
    cause,
    hint: 'Allow storage for this site, or free disk space.',
  });
}

// --- the relay

const RETRY_MS = 1_000;

export function connectRelay(
  { number, room }: { readonly number: number; readonly room: string },
  clock: Pick<Clock, 'after'>,
): (options: RelayConnectionOptions) => RelayConnection {
  return ({ key, onList, onBytes, onClose }) => {
    let socket: WebSocket;
    let isClosed = false;
    function open(): void {
      const life = randomBytes(NONCE_BYTES);
      const url = new URL('relay', location.origin.replace(/^http/, 'ws'));
      url.search = `${new URLSearchParams({ room, number: `${number}`, key: encodeHex(key), life: encodeHex(life) })}`;
      socket = new WebSocket(url);
      socket.binaryType = 'arraybuffer';
      socket.addEventListener('message', ({ data }: MessageEvent<string | ArrayBuffer>) => {
        if (isClosed) return;
        if (typeof data === 'string') onList(data, life);
        else onBytes(new Uint8Array(data)[0]!, new Uint8Array(data, 1));
      });
      socket.addEventListener('close', () => {
        if (isClosed) return;
        onClose();
        clock.after(RETRY_MS, open);
      });
    }
    open();
    return {
      send(connection, bytes) {
        if (socket.readyState !== WebSocket.OPEN) return false;
        socket.send(concat(Uint8Array.of(connection), bytes) as Uint8Array<ArrayBuffer>);
        return true;
      },
      close() {
        isClosed = true;
        socket.close();
      },
    };
  };
}
