// The mark that closes a location to nodes. A backup has one, and so does a location that the log
// has left: a snapshot of the machine still names that location, and would continue the log there.
// The mark is unsigned, and serves only to refuse. See "Archive manifest" in
// docs/reference/spec.md.
import { z } from 'zod';
import { QedError } from '../../../core/base/errors.ts';
import { decodeJson, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { COPY_MARK } from '../object-names.ts';
import { type ObjectStore, type StoredObject } from '../store/object-store.ts';

const locationName = z.string().max(2_048);
const moveSchema = z.object({ movedTo: locationName, movedFrom: locationName.optional() });

/** What the mark of a location says about it. */
export type LocationUse =
  | { readonly kind: 'open' }
  | { readonly kind: 'backup' }
  | { readonly kind: 'left'; readonly movedTo: string };

/** Replication copies the mark of a move to other locations, where that mark means nothing. */
export function useOf(location: string, mark: Pick<StoredObject, 'bytes'> | undefined): LocationUse {
  if (!mark) return { kind: 'open' };
  const move = moveSchema.safeParse(decodeJson(mark.bytes)).data;
  if (!move) return { kind: 'backup' };
  const { movedTo, movedFrom = location } = move;
  return movedFrom === location && movedTo !== location ? { kind: 'left', movedTo } : { kind: 'open' };
}

export async function readUse(store: Pick<ObjectStore, 'name' | 'get'>): Promise<LocationUse> {
  return useOf(store.name, await store.get(COPY_MARK));
}

/** Throws `archive-foreign` unless a node may write to the location. */
export function checkOpen(location: string, use: LocationUse): void {
  if (use.kind === 'left') throw movedError(location, use.movedTo);
  if (use.kind === 'backup')
    throw new QedError('archive-foreign', `${location} is a copy of an archive`, {
      hint: 'Nodes never write to a backup. Use another location, or continue from the copy with qed recover.',
    });
}

/** Closes an open location. Resolves with false if another process has marked it meanwhile. */
export async function markLeft(store: ObjectStore, movedTo: string): Promise<boolean> {
  const mark = await store.get(COPY_MARK);
  if (useOf(store.name, mark).kind !== 'open') return true;
  const bytes = encodeUtf8(JSON.stringify({ movedTo, movedFrom: store.name }));
  return (await store.swap(COPY_MARK, bytes, mark?.tag)) !== undefined;
}

export function movedError(location: string, to: string): QedError {
  return new QedError('archive-foreign', `the archive has moved from ${location} to ${JSON.stringify(to)}`, {
    hint: 'Set --archive to the new location. Only if the new location is lost, recover with the old location as --from, and an empty location as --archive.',
  });
}
