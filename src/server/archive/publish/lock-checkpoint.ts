// Puts the checkpoint of an archive under Object Lock. The tail of a log is replaced as it grows
// and cannot be locked, but a locked checkpoint exposes any later rewrite of the events below it.
import { QedError } from '../../../core/base/errors.ts';
import { parseCheckpoint } from '../../../core/crypto/checkpoint.ts';
import { decodeUtf8, encodeUtf8 } from '../../../core/crypto/encoding.ts';
import { parseNote } from '../../../core/crypto/note.ts';
import { type Verifier } from '../../../core/crypto/vkey.ts';
import { checkpointName } from '../object-names.ts';
import { type ObjectStore } from '../store/object-store.ts';

/**
 * Idempotent, so writers need not know what their predecessors have locked. Returns false if there
 * is nothing to lock: the store has no lock period, the log is empty, or the checkpoint is from
 * before a recovery. `note` must be in the manifest already, or audits would report a truncation.
 */
export async function lockCheckpoint(store: ObjectStore, note: string, key: Verifier): Promise<boolean> {
  const { text } = parseNote(note);
  const { origin, size } = parseCheckpoint(text);
  if (!store.locksCheckpoints || size === 0 || origin !== key.name) return false;
  const name = checkpointName(size, key);
  if (await store.create(name, encodeUtf8(note), 'entries')) return true;
  // The same checkpoint may be stored with other cosignatures.
  const stored = await store.get(name);
  if (stored && decodeUtf8(stored.bytes)?.startsWith(`${text}\n`)) return true;
  throw new QedError(
    'archive-damaged',
    `cannot lock ${name} in ${store.name}: it exists with other content`,
    {
      hint: 'Run qed audit on the archive, and check who can write to it. A larger checkpoint will be locked instead.',
    },
  );
}
