// Runs requests concurrently, without sending all of them at once.

const REQUESTS_MAX = 8;

/**
 * Like `Promise.all` over `map`, with a bounded number of requests in flight. Throws the first
 * failure only once the other requests have ended, so that none outlives the call.
 */
export async function mapConcurrently<Item, Result>(
  items: readonly Item[],
  map: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (let at = 0; at < items.length; at += REQUESTS_MAX) {
    const requests = items.slice(at, at + REQUESTS_MAX).map(map);
    results.push(...(await Promise.all(requests).finally(() => Promise.allSettled(requests))));
  }
  return results;
}
