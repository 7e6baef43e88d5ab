// Transfers an archive to the new key of a recovered log. Nodes with the old key can no longer
// write to it. Its checkpoint stays as it is until the new cluster publishes one.
import { QedError, usage } from '../../../core/base/errors.ts';
import { parseCheckpoint } from '../../../core/crypto/checkpoint.ts';
import { parseNote } from '../../../core/crypto/note.ts';
import { type LogSigner } from '../../../core/crypto/signer.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { encodeManifest } from '../manifest.ts';
import { COPY_MARK, isArchiveContent, MANIFEST } from '../object-names.ts';
import { listObjects } from '../repair/discover.ts';
import { type ObjectStore } from '../store/object-store.ts';
import { type LogEffects } from './effects.ts';
import { emptyManifest, notPrefixError, openOwnManifest } from './ownership.ts';

export interface HandOver extends Pick<LogEffects, 'isPrefix'> {
  readonly signer: LogSigner;
  readonly oldKeys: readonly Verifier[];
  readonly floor: number;
  /** Writes a manifest to an empty location in any case, because a sole writer never does. */
  readonly isForSoleWriter?: boolean | undefined;
  readonly isDryRun?: boolean;
}

/** Throws unless the location has the segments that the node has evicted. */
export async function checkEvicted(
  store: ObjectStore,
  keys: readonly Verifier[],
  { evictedEnd, segmentLength }: { readonly evictedEnd: number; readonly segmentLength: number },
): Promise<void> {
  const stored = await store.get(MANIFEST);
  let end = 0;
  if (stored) end = openOwnManifest(stored.bytes, keys, store.name).catalog.at(-1)?.end ?? 0;
  else {
    // Only a leader can rebuild the manifest, and there may be none before the recovery.
    const firsts = new Set((await listObjects(store)).map(({ first }) => first));
    while (firsts.has(end)) end += segmentLength;
  }
  if (end >= evictedEnd) return;
  throw usage(`${store.name} lacks the evicted events from version ${end}`, {
    hint: 'Set --archive to the old archive, or to a current qed archive copy of it.',
  });
}

/** Idempotent. Throws `archive-foreign` or `archive-damaged` without changing anything. */
export async function handOverArchive(
  store: ObjectStore,
  { signer, oldKeys, floor, isPrefix, isForSoleWriter, isDryRun }: HandOver,
): Promise<void> {
  const stored = await store.get(MANIFEST);
  // A leader creates no second archive, but a recovery may choose a new location for the new key.
  if (!stored && ((floor === 0 && !isForSoleWriter) || !(await isEmpty(store)))) return;
  const old = stored
    ? openOwnManifest(stored.bytes, [signer.verifier, ...oldKeys], store.name)
    : emptyManifest(signer, floor);
  if (old.size > 0 && !(await isPrefix(parseCheckpoint(parseNote(old.checkpoint).text))))
    throw notPrefixError(store.name, old.size);
  // A manifest that was rolled back must stay below the floor.
  const sequence = old.sequence < floor ? old.sequence : old.sequence + 1;
  // Only the old key, which may be stolen, vouches for the snapshots and for `purged`.
  const distrusted = { purged: 0, snapshots: [] };
  // Without a mark, the recovered node adopts the manifest.
  const manifest = {
    ...old,
    ...distrusted,
    sequence,
    floor: sequence,
    epoch: old.epoch + 1,
    writer: undefined,
  };
  await store.checkWritable();
  if (isDryRun) return;
  if ((await store.swap(MANIFEST, encodeManifest(manifest, signer), stored?.tag)) === undefined)
    throw new QedError('busy', `cannot take over ${store.name}: another process is writing to it`, {
      hint: 'Stop all old nodes and copy jobs, and repeat the command.',
    });
  await store.remove(COPY_MARK);
}

async function isEmpty(store: ObjectStore): Promise<boolean> {
  for await (const name of store.list('')) if (isArchiveContent(name)) return false;
  return true;
}
