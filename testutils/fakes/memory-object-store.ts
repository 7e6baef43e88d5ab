// An in-memory object store with fault injection and a record of its calls.
import { checkName, type ObjectStore, type OldVersion } from '../../src/server/archive/store/object-store.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { encodeHex } from '../../src/core/crypto/encoding.ts';
import { nativeDigest } from '../../src/core/crypto/hash-node.ts';

export interface StoreCall {
  readonly method: Exclude<keyof ObjectStore, 'name' | 'locksCheckpoints' | 'openOther' | 'close'>;
  /** The object or the prefix. */
  readonly name: string;
}

/** `lost` has no effect and `done` has; both report an outage. */
export type StoreFault = 'lost' | 'done' | undefined;

export interface MemoryObjectStore extends ObjectStore {
  readonly content: Map<string, Uint8Array>;
  /** Tests fill this to imitate a versioned bucket. */
  readonly oldVersions: Map<string, Uint8Array[]>;
  /** Names that `remove` leaves, as under Object Lock until `LOCK_END`. */
  readonly locked: Set<string>;
  readonly calls: StoreCall[];
  /** Runs before each call, which it may delay or fail. */
  onCall: ((call: StoreCall) => StoreFault | Promise<StoreFault>) | undefined;
}

export const LOCK_END = Date.UTC(2100, 0, 1);

export function memoryObjectStore(content = new Map<string, Uint8Array>()): MemoryObjectStore {
  const tagOf = (bytes: Uint8Array): string => encodeHex(nativeDigest(bytes));

  async function call<Result>(
    method: StoreCall['method'],
    name: string,
    work: () => Result,
  ): Promise<Result> {
    store.calls.push({ method, name });
    const fault = await store.onCall?.({ method, name });
    if (fault === undefined) return work();
    if (fault === 'done') work();
    throw new QedError('unreachable', `cannot ${method} ${name} in memory: injected failure`);
  }

  function find(name: string): Uint8Array | undefined {
    checkName(name);
    return content.get(name);
  }

  function oldVersionsUnder(prefix: string): OldVersion[] {
    return [...store.oldVersions]
      .filter(([name]) => name.startsWith(prefix))
      .flatMap(([name, versions]) => versions.map((_, at) => ({ name, version: String(at) })));
  }

  const store: MemoryObjectStore = {
    name: 'memory',
    content,
    oldVersions: new Map(),
    locked: new Set(),
    calls: [],
    onCall: undefined,
    get: (name, version) =>
      call('get', name, () => {
        const bytes = version === undefined ? find(name) : store.oldVersions.get(name)?.[Number(version)];
        return bytes && { bytes: new Uint8Array(bytes), tag: tagOf(bytes) };
      }),
    getRange: (name, offset, length) =>
      call('getRange', name, () => find(name)?.slice(offset, offset + length)),
    create: (name, bytes) =>
      call('create', name, () => {
        const found = find(name);
        if (found) return Buffer.compare(found, bytes) === 0;
        content.set(name, new Uint8Array(bytes));
        return true;
      }),
    swap: (name, bytes, tag) =>
      call('swap', name, () => {
        const found = find(name);
        if ((found && tagOf(found)) !== tag) return undefined;
        content.set(name, new Uint8Array(bytes));
        return tagOf(bytes);
      }),
    async *list(prefix) {
      yield* await call('list', prefix, () =>
        [...content.keys()].filter((name) => name.startsWith(prefix)).sort(),
      );
    },
    async *listOldVersions(prefix) {
      yield* await call('listOldVersions', prefix, () => oldVersionsUnder(prefix));
    },
    async *listVersions(prefix) {
      yield* await call('listVersions', prefix, () => [
        ...[...content.keys()].filter((name) => name.startsWith(prefix)).map((name) => ({ name })),
        ...oldVersionsUnder(prefix),
      ]);
    },
    remove: (name) =>
      call('remove', name, () => {
        if (store.locked.has(name)) return false;
        content.delete(name);
        store.oldVersions.delete(name);
        return true;
      }),
    lockedUntil: (name) => call('lockedUntil', name, () => (store.locked.has(name) ? LOCK_END : undefined)),
    checkWritable: () => call('checkWritable', '', () => undefined),
    close: () => Promise.resolve(),
  };
  return store;
}
