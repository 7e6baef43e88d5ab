// Checks that a location has the objects that its manifest lists, without downloading them.
// Replication copies objects in any order, so a current manifest is no evidence for the others.
import { type ObjectRef } from '../manifest.ts';
import { type ObjectStore } from '../store/object-store.ts';

const CONCURRENT_READS = 16;

/** The name of an object that is absent or has another length. Undefined if there is none. */
export async function findMissingObject(
  store: Pick<ObjectStore, 'list' | 'getRange'>,
  refs: readonly ObjectRef[],
): Promise<string | undefined> {
  // A listing finds an absent object with few requests, which matters to a caller that retries.
  const unlisted = new Set(refs.map(({ name }) => name));
  for await (const name of store.list('')) unlisted.delete(name);
  if (unlisted.size > 0) return [...unlisted][0];

  const endsAtLength = async ({ name, length }: ObjectRef): Promise<boolean> =>
    (await store.getRange(name, length - 1, 2))?.length === 1;
  for (let at = 0; at < refs.length; at += CONCURRENT_READS) {
    const batch = refs.slice(at, at + CONCURRENT_READS);
    const wrong = batch[(await Promise.all(batch.map(endsAtLength))).indexOf(false)];
    if (wrong) return wrong.name;
  }
  return undefined;
}
