// A bounded queue of numbered items in a Store. Each reader has its own cursor. Appended items
// survive a process crash.
import { EventEmitter, once } from 'node:events';
import { Mutex } from '../../../src/core/base/mutex.ts';
import { edgeOf, rowKey, rowsOf, type Row } from '../../../src/server/storage/numbered-rows.ts';
import { del, put, type Store, type Write } from '../../../src/server/storage/store.ts';

export interface Queue {
  /** The number of the next item. There are no gaps. */
  readonly next: number;
  /** The number of the oldest item that is still there. */
  readonly first: number;
  /** Appends items atomically with other writes. */
  readonly append: (values: readonly Uint8Array[], also?: readonly Write[]) => Promise<void>;
  readonly read: (after: number, limit: number) => Promise<readonly Row[]>;
  /** Resolves when there is an item after number `after`, or the signal is aborted. */
  readonly wait: (after: number, signal: AbortSignal) => Promise<void>;
}

export interface QueueOptions {
  readonly store: Store;
  /** Key prefix. */
  readonly prefix: number;
  readonly itemsMax: number;
  /** True if appended items must also survive a power failure, and not only a kill. */
  readonly isDurable?: boolean;
  /** Returns writes to make when an item is dropped. */
  readonly alsoDrop?: (value: Uint8Array) => readonly Write[];
}

/** Items are evicted in batches to amortise the cost. */
const DROP_AT_ONCE = 256;

export async function openQueue(options: QueueOptions): Promise<Queue> {
  const { store, prefix, itemsMax, isDurable = false, alsoDrop = () => [] } = options;
  const mutex = new Mutex();
  const appended = new EventEmitter().setMaxListeners(0);
  let first = (await edgeOf(store, prefix)) ?? 1;
  let next = ((await edgeOf(store, prefix, true)) ?? 0) + 1;

  async function drop(): Promise<void> {
    const count = next - first - itemsMax;
    if (count < Math.min(DROP_AT_ONCE, itemsMax)) return;
    const items = await read(first - 1, count);
    const writes = items.flatMap(({ number, value }) => [del(rowKey(prefix, number)), ...alsoDrop(value)]);
    await store.write(writes, { durable: false });
    first += items.length;
  }

  /** The items after number `after`, oldest first, at most `limit`. */
  function read(after: number, limit: number): Promise<readonly Row[]> {
    const range = { from: Math.max(after + 1, first), to: next, limit };
    return Array.fromAsync(rowsOf(store, prefix, range));
  }

  return {
    get next() {
      return next;
    },
    get first() {
      return first;
    },
    append: (values: readonly Uint8Array[], also: readonly Write[] = []) =>
      mutex.run(async () => {
        const writes = values.map((value, at) => put(rowKey(prefix, next + at), value));
        await store.write([...writes, ...also], { durable: isDurable });
        next += values.length;
        await drop();
        appended.emit('items');
      }),
    read,
    wait: async (after: number, signal: AbortSignal) => {
      if (next - 1 > after || signal.aborted) return;
      await once(appended, 'items', { signal }).catch(() => undefined);
    },
  };
}
