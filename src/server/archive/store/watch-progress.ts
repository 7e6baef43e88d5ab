// Tells when requests to a store finish, so that long work can show that it advances.
import { type ObjectStore } from './object-store.ts';

/**
 * Returns the same store, which calls `onFinished` after each object that was read, written,
 * deleted or listed. Bytes that merely move do not count, and neither does a failed request.
 */
export function watchProgress(store: ObjectStore, onFinished: () => void): ObjectStore {
  async function request<Result>(response: Promise<Result>): Promise<Result> {
    const result = await response;
    onFinished();
    return result;
  }

  async function* listing<Item>(items: AsyncIterable<Item>): AsyncGenerator<Item> {
    for await (const item of items) {
      onFinished();
      yield item;
    }
  }

  return {
    ...store,
    get: (...args) => request(store.get(...args)),
    getRange: (...args) => request(store.getRange(...args)),
    create: (...args) => request(store.create(...args)),
    swap: (...args) => request(store.swap(...args)),
    remove: (name) => request(store.remove(name)),
    list: (prefix) => listing(store.list(prefix)),
    listOldVersions: (prefix) => listing(store.listOldVersions(prefix)),
  };
}
