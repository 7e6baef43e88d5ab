// Counts the payloads of an archive that it has not yet deleted as expired. An erasure leaves a
// tombstone and a loss a withheld version, so neither changes the count, and nor does a refill.
import { type ArchivedObject } from '../manifest.ts';
import { type View } from './entries.ts';

/** Counts among the versions below `size`, which must not exceed the size of the view. */
export async function countUnexpired(view: View, size: number): Promise<number> {
  let count = 0;
  for (let version = 0; version < size;) {
    const part = await view.partAt(version);
    for (const object of part.objects) count += await countIn(view, object, size);
    version = part.end;
  }
  return count;
}

/** Reads the index of an object only if the object has versions on both sides of `size`. */
async function countIn({ objects }: View, object: ArchivedObject, size: number): Promise<number> {
  if (object.kind !== 'payloads' || object.first >= size) return 0;
  if (object.end <= size) return object.count + object.erased + object.withheld;
  const index = await objects.payloadsIndex(object);
  const stored = index.blocks(object.first, size).flatMap(({ versions }) => versions);
  return [...stored, ...index.erased.keys(), ...index.missing].filter((version) => version < size).length;
}
