// The location that a sole writer's disk has written before its settings named another. A snapshot
// of the machine still names that one, and would continue the log there. So the log moves only if
// this disk has all that is there, and then marks it as a copy, to which no node writes.
import { z } from 'zod';
import { QedError } from '../../../core/base/errors.ts';
import { decodeJson, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { COPY_MARK } from '../object-names.ts';
import { type ObjectStore } from '../store/object-store.ts';
import { type OwnWrites } from './sole-writer.ts';

const markSchema = z.object({ movedTo: z.string().max(2_048) });

/** Undefined unless the disk has written to another location than `store`. The caller closes it. */
export function openPreviousLocation(
  store: ObjectStore,
  own: OwnWrites | undefined,
): ObjectStore | undefined {
  return own && own.location !== store.name ? store.openOther?.(own.location) : undefined;
}

export async function markMoved(previous: ObjectStore, movedTo: string): Promise<void> {
  await previous.create(COPY_MARK, encodeUtf8(JSON.stringify({ movedTo })));
}

/** Undefined for the mark of a backup. The name is unsigned, and serves only to refuse. */
export function movedTo(mark: { readonly bytes: Uint8Array } | undefined): string | undefined {
  return mark && markSchema.safeParse(decodeJson(mark.bytes)).data?.movedTo;
}

export function movedError(location: string, to: string): QedError {
  return new QedError('archive-foreign', `the archive has moved from ${location} to ${JSON.stringify(to)}`, {
    hint: 'Set --archive to the new location. Only if that is lost, recover with the old one as --from, and an empty location as --archive.',
  });
}
