// An in-memory store, for tests and for measuring everything except the disk. If it is given a
// `MemoryDisk`, it can be closed, crashed and reopened, and loses what a real disk would lose
// in a power failure.
//
// A map from key to value makes reads and writes fast. Only ranges need sorted keys. They are
// sorted for the first range and kept until a key is added or deleted.
import { QedError } from '../../core/base/errors.ts';
import { createLifecycle } from './store-lifecycle.ts';
import { checkRange, checkWrites, type KeyRange, type Store, type Write, del, keyText } from './store.ts';
import { bisect } from '../../core/base/bisect.ts';

/**
 * The part of an in-memory store that survives a crash. Keys are strings with one character for
 * each byte, so they sort like the bytes.
 */
export interface MemoryDisk {
  readonly values: Map<string, Uint8Array>;
  /** For each write since the last durable one, oldest first, what its keys held before. */
  readonly undo: Map<string, Uint8Array | undefined>[];
  /** The store that has it open. */
  holder: object | undefined;
}

export function memoryDisk(): MemoryDisk {
  return { values: new Map(), undo: [], holder: undefined };
}

/**
 * Simulates a power failure. Of the writes that were not yet durable, only the first `keep`
 * survive. The store that had the disk open no longer works.
 */
export function crashDisk(disk: MemoryDisk, keep = 0): void {
  disk.holder = undefined;
  for (const before of disk.undo.splice(keep).reverse()) {
    for (const [key, value] of before) {
      if (value === undefined) disk.values.delete(key);
      else disk.values.set(key, value);
    }
  }
  disk.undo.splice(0);
}

export function openMemoryStore(disk?: MemoryDisk): Store {
  const { values, ...rest } = disk ?? memoryDisk();
  if (rest.holder) throw new QedError('store-locked', 'the store in memory is open already');
  const lifecycle = createLifecycle('the store in memory');
  const holder = {};
  if (disk) disk.holder = holder;
  let sorted: readonly string[] | undefined;

  function checkHolder(): void {
    if (disk && disk.holder !== holder) throw new QedError('store-closed', 'the store in memory has crashed');
  }

  function check(): void {
    lifecycle.check();
    checkHolder();
  }

  function apply(writes: readonly (readonly [string, Uint8Array | undefined])[], durable: boolean): void {
    const before = new Map<string, Uint8Array | undefined>();
    for (const [key, value] of writes) {
      const old = values.get(key);
      if (disk && !before.has(key)) before.set(key, old);
      if ((old === undefined) !== (value === undefined)) sorted = undefined;
      if (value === undefined) values.delete(key);
      else values.set(key, value);
    }
    if (durable) disk?.undo.splice(0);
    else disk?.undo.push(before);
  }

  /**
   * Returns the rows of a range as they are now. Stored arrays are never changed, so later writes
   * do not affect the result.
   */
  function select({
    from,
    to,
    reverse = false,
    limit = Infinity,
  }: KeyRange): (readonly [string, Uint8Array])[] {
    const all = (sorted ??= [...values.keys()].sort());
    const position = (key: string) => bisect(0, all.length, (at) => all[at]! >= key);
    const start = from ? position(keyText(from)) : 0;
    const end = to ? position(keyText(to)) : all.length;
    const size = Math.min(Math.max(end - start, 0), limit);
    const keys = reverse ? sorted.slice(end - size, end).reverse() : sorted.slice(start, start + size);
    return keys.map((key) => [key, values.get(key)!] as const);
  }

  async function write(writes: readonly Write[], { durable = true } = {}): Promise<void> {
    checkWrites(writes);
    const copies = writes.map(copyOf);
    await lifecycle.write(async () => {
      await Promise.resolve();
      checkHolder();
      apply(copies, durable);
    });
  }

  return {
    get(key) {
      check();
      return values.get(keyText(key))?.slice();
    },
    async *range(range) {
      check();
      checkRange(range);
      const rows = select(range);
      await Promise.resolve(); // Yield, as a disk read would.
      for (const [key, value] of rows) {
        check();
        yield [bytesOf(key), value.slice()];
      }
    },
    write,
    async erase(spans) {
      check();
      await write(spans.flatMap(([from, to]) => select({ from, to })).map(([key]) => del(bytesOf(key))));
    },
    close() {
      return lifecycle.close(async () => {
        await Promise.resolve();
        if (disk?.holder !== holder) return;
        disk.holder = undefined;
        disk.undo.splice(0);
      });
    },
  };
}

function copyOf(write: Write): readonly [string, Uint8Array | undefined] {
  return [keyText(write.key), write.type === 'put' ? new Uint8Array(write.value) : undefined];
}

function bytesOf(key: string): Uint8Array {
  const bytes = new Uint8Array(key.length);
  for (let at = 0; at < key.length; at++) bytes[at] = key.charCodeAt(at);
  return bytes;
}
