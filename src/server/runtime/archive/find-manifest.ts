// Reads what a sole writer needs to know about a location before it writes there.
import { COPY_MARK, isArchiveContent, MANIFEST } from '../../archive/object-names.ts';
import { checkOpen, movedError, useOf } from '../../archive/publish/location-mark.ts';
import { openOwnManifest } from '../../archive/publish/ownership.ts';
import { type ObjectStore } from '../../archive/store/object-store.ts';
import { hasCode, QedError } from '../../../core/base/errors.ts';
import { withHint } from '../../../core/base/logger.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { type Found } from './obstacles.ts';

export async function findManifest(store: ObjectStore, key: Verifier): Promise<Found> {
  try {
    const [stored, mark] = await Promise.all([store.get(MANIFEST), store.get(COPY_MARK)]);
    const use = useOf(store.name, mark);
    if (use.kind === 'left') return { kind: 'moved', reason: movedError(store.name, use.movedTo).message };
    checkOpen(store.name, use);
    if (stored)
      return {
        kind: 'manifest',
        manifest: openOwnManifest(stored.bytes, [key], store.name),
        tag: stored.tag,
      };
    for await (const name of store.list(''))
      if (isArchiveContent(name)) return { kind: 'damaged', reason: `${store.name} has no manifest` };
    return { kind: 'nothing' };
  } catch (error) {
    if (!(error instanceof QedError) || error.kind === 'bug') throw error;
    if (hasCode(error, 'archive-foreign')) return { kind: 'foreign', reason: error.message };
    if (hasCode(error, 'archive-damaged')) return { kind: 'damaged', reason: error.message };
    return { kind: 'unreachable', reason: withHint(error) };
  }
}
