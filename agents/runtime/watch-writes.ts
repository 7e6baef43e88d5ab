import { type Store } from '../../src/server/storage/store.ts';

/** A store rejects all writes after a failed one, so its owner is unhealthy until a restart. */
export function watchWrites(store: Store, onFailure: (error: unknown) => void): Store {
  return {
    ...store,
    write: (writes, options) =>
      store.write(writes, options).catch((error: unknown) => {
        onFailure(error);
        throw error;
      }),
  };
}
