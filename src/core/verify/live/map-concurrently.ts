// Runs requests concurrently, without sending all of them at once.

const REQUESTS_MAX = 8;

/** Like `Promise.all` over `map`, with a bounded number of requests in flight. */
export async function mapConcurrently<Item, Result>(
  items: readonly Item[],
  map: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = [];
  for (let at = 0; at < items.length; at += REQUESTS_MAX)
    results.push(...(await Promise.all(items.slice(at, at + REQUESTS_MAX).map(map))));
  return results;
}
