// Buffers writes and flushes them as one batch. Reads see buffered writes immediately. Use only for
// recoverable data, such as records that are also in the replicated log.
import { type Store, type Write, keyText } from './store.ts';

/** Writes are visible at once, and survive a crash only after a flush. */
export interface WriteBuffer {
  /** Reads the store as if the buffered writes were already in it. */
  readonly get: (key: Uint8Array) => Uint8Array | undefined;
  /** The size of all writes added since the last flush, including those replaced meanwhile. */
  readonly bytes: number;
  /** The arrays must not be changed afterwards. */
  readonly add: (writes: readonly Write[]) => void;
  /**
   * Sends all buffered writes to the store as one batch. If there are several for one key, only the
   * last is written. Flushes run one after another, and more writes can be added meanwhile. After a
   * failed flush, all later ones fail too.
   */
  readonly flush: (options: { readonly durable: boolean }) => Promise<void>;
}

/** `pendingBytes` is the size of other data that `store` persists with its next write. */
export function createWriteBuffer(
  store: Pick<Store, 'get' | 'write'>,
  pendingBytes = (): number => 0,
): WriteBuffer {
  let buffered = new Map<string, Write>();
  /** The writes that are being sent to the store. */
  let writing = new Map<string, Write>();
  let bytes = 0;
  let last: Promise<void> = Promise.resolve();

  async function write(options: { readonly durable: boolean }): Promise<void> {
    if (buffered.size === 0 && pendingBytes() === 0 && !options.durable) return;
    writing = buffered;
    buffered = new Map();
    bytes = 0;
    await store.write([...writing.values()], options);
    writing = new Map();
  }

  return {
    get: (key: Uint8Array) => {
      if (buffered.size === 0 && writing.size === 0) return store.get(key);
      const name = keyText(key);
      const found = buffered.get(name) ?? writing.get(name);
      if (found === undefined) return store.get(key);
      return found.type === 'put' ? found.value.slice() : undefined;
    },
    get bytes() {
      return bytes + pendingBytes();
    },
    add(writes: readonly Write[]) {
      for (const one of writes) {
        buffered.set(keyText(one.key), one);
        bytes += one.key.length + (one.type === 'put' ? one.value.length : 0);
      }
    },
    flush(options: { readonly durable: boolean }) {
      const result = last.then(() => write(options));
      last = result;
      result.catch(() => undefined);
      return result;
    },
  };
}
