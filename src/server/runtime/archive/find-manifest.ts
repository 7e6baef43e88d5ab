// Reads what a sole writer needs to know about a location before it writes there.
import { isArchiveContent } from '../../archive/object-names.ts';
import { describeMove, readLocation, type LocationUse } from '../../archive/publish/location-mark.ts';
import { openOwnManifest } from '../../archive/publish/ownership.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { hasCode, QedError } from '../../../core/base/errors.ts';
import { withHint } from '../../../core/base/logger.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { type Found } from './obstacles.ts';

export async function findManifest(store: ObjectStore, key: Verifier): Promise<Found> {
  const { found, use } = await findContents(store, key);
  if (use.kind === 'left') return { kind: 'moved', reason: describeMove(store.name, use.movedTo) };
  return use.kind === 'backup' ? { kind: 'foreign', reason: `${store.name} is a copy of an archive` } : found;
}

/** Finds what a location holds, even if that location is closed. */
export async function findContents(
  store: ObjectStore,
  key: Verifier,
): Promise<{ readonly found: Found; readonly use: LocationUse }> {
  let use: LocationUse = { kind: 'open' };
  async function find(): Promise<Found> {
    const { stored, ...read } = await readLocation(store);
    use = read.use;
    if (stored)
      return {
        kind: 'manifest',
        manifest: openOwnManifest(stored.bytes, [key], store.name),
        tag: stored.tag,
      };
    for await (const name of store.list(''))
      if (isArchiveContent(name)) return { kind: 'damaged', reason: `${store.name} has no manifest` };
    return { kind: 'nothing' };
  }
  const found = await find().catch(classifyFailure);
  return { found, use };
}

function classifyFailure(error: unknown): Found {
  if (!(error instanceof QedError) || error.kind === 'bug') throw error;
  if (hasCode(error, 'archive-foreign')) return { kind: 'foreign', reason: error.message };
  if (hasCode(error, 'archive-damaged')) return { kind: 'damaged', reason: error.message };
  return { kind: 'unreachable', reason: withHint(error) };
}
