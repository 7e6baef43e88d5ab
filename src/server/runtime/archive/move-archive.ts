// Moves the archive of a sole writer, whose settings name another location than its disk has
// written. The node takes this step once, at its start, before it signs or writes a manifest.
// "Move the archive" in deploy/README.md is the operator's procedure.
//
// The move copies nothing: either replication has filled the new location, or a repair will. It
// requires that no other machine has written either location, and that the new one has every object
// that its manifest lists. It then closes the old location, and records the new one on the disk. An
// interrupted move is repeated at the next start.
import { objectsOf, type Manifest } from '../../archive/manifest.ts';
import { markLeft } from '../../archive/publish/location-mark.ts';
import { authorOf, otherWriterError, type OwnWrites } from '../../archive/publish/sole-writer.ts';
import { readSegments } from '../../archive/read/layout.ts';
import { findMissingObject } from '../../archive/read/missing-object.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type Logger } from '../../../core/base/logger.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { findManifest } from './find-manifest.ts';
import { type Found } from './obstacles.ts';
import { readOwnWrites, saveOwnWrites } from './own-writes-file.ts';

export interface Move {
  /** The data directory. */
  readonly path: string;
  /** The location that the settings name. */
  readonly store: ObjectStore;
  readonly key: Verifier;
  /** True if an operator has vouched for the disk, so the new location needs no manifest of it. */
  readonly isVouchedFor: boolean;
  readonly logger: Logger;
}

/**
 * Resolves with whether the disk now belongs to the location of the settings. Throws
 * `archive-foreign` if the log has continued without this disk, `archive-damaged` if the location
 * lacks an object of its manifest, and any failure to write there.
 */
export async function moveArchive({ path, store, key, isVouchedFor, logger }: Move): Promise<boolean> {
  const own = await readOwnWrites(path);
  if (!own || own.location === store.name) return true;
  // A mistyped location must not close the real one.
  await store.checkWritable();
  const target = await findManifest(store, key);
  checkNoOtherAuthor(store.name, target, own);
  if (target.kind === 'unreachable') throw new QedError('unreachable', target.reason);
  if (target.kind === 'foreign' || target.kind === 'moved')
    throw new QedError('archive-foreign', target.reason);
  const isCurrent = target.kind === 'manifest' && authorOf(target.manifest, own) !== 'outdated';
  if (!isCurrent && !isVouchedFor) return false;
  if (target.kind === 'manifest') await checkComplete(store, target.manifest);

  const previous = openPreviousLocation(store, own);
  const warning = previous && (await leave(previous, own, store.name, key).finally(() => previous.close()));
  if (warning !== undefined) logger.warn(warning);
  await saveOwnWrites(path, { ...own, location: store.name });
  logger.info(`the archive has moved from ${own.location} to ${store.name}`);
  return true;
}

/** The old location may have the only copy of an object, and is deleted after the move. */
async function checkComplete(store: ObjectStore, manifest: Manifest): Promise<void> {
  const segments = await readSegments(store, manifest);
  const missing = await findMissingObject(store, objectsOf({ ...manifest, segments }));
  if (missing !== undefined)
    throw new QedError('archive-damaged', `${missing} of ${store.name} is missing or has the wrong length`);
}

/** Closes the old location if it holds this log's archive. Resolves with any warning. */
async function leave(previous: ObjectStore, own: OwnWrites, movedTo: string, key: Verifier) {
  const found = await findManifest(previous, key);
  checkNoOtherAuthor(previous.name, found, own);
  if (found.kind === 'unreachable') return unmarkedWarning(previous);
  return found.kind === 'manifest' ? closeLocation(previous, movedTo) : undefined;
}

function checkNoOtherAuthor(location: string, found: Found, own: OwnWrites): void {
  if (found.kind === 'manifest' && authorOf(found.manifest, own) === 'other')
    throw otherWriterError(location);
}

/** Undefined unless the disk has written to another location than `store`. The caller closes it. */
export function openPreviousLocation(
  store: ObjectStore,
  own: OwnWrites | undefined,
): ObjectStore | undefined {
  return own && own.location !== store.name ? store.openOther?.(own.location) : undefined;
}

/**
 * Marks a location as left, or resolves with a warning. A location that is lost, read-only or out
 * of reach must not keep the log from moving.
 */
export async function closeLocation(previous: ObjectStore, movedTo: string): Promise<string | undefined> {
  try {
    if (await markLeft(previous, movedTo)) return undefined;
  } catch (error) {
    if (!(error instanceof QedError) || error.kind === 'bug') throw error;
  }
  return unmarkedWarning(previous);
}

function unmarkedWarning({ name }: ObjectStore): string {
  return `cannot mark ${name} as moved, so delete it: a disk snapshot of this machine could continue there, and a backup of that location would still pass`;
}
