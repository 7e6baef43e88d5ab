// A store that fails one write: `lost` writes nothing and `done` writes everything, and both throw.
// As the Store contract requires, later writes are rejected until it is reopened.
import { QedError } from '../../src/core/base/errors.ts';
import { type Store, type Write } from '../../src/server/storage/store.ts';

export type Break = 'lost' | 'done';

/** True if the batch only writes segments that are kept inside the store, before their commit. */
export function isSegmentWrite(writes: readonly Write[]): boolean {
  return writes.length > 0 && writes.every(({ key }) => 'FS'.includes(String.fromCharCode(key[0]!)));
}

/** `which` is the number of the write, counted from 0 and without segment writes. */
export function breakWrite(store: Store, which: number, kind: Break, isExempt = isSegmentWrite): Store {
  let count = 0;
  let broken = false;
  return {
    get: (key) => store.get(key),
    range: (range) => store.range(range),
    async write(writes, options) {
      if (broken) throw new QedError('store-closed', 'an earlier write failed');
      if (isExempt(writes) || count++ !== which) return store.write(writes, options);
      broken = true;
      if (kind === 'done') await store.write(writes, options);
      throw new QedError('store-failed', 'this write was made to fail');
    },
    erase: (spans) => store.erase(spans),
    close: () => store.close(),
  };
}
