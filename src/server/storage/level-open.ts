// Opens a LevelDB database, at most once in this thread.
//
// LevelDB excludes other processes with a POSIX lock, but handles a second opening in the same
// process badly. It compares paths as strings, so another spelling opens the database twice and
// corrupts it. If the paths do match, it closes the lock file, which releases the first opener's
// lock. A second opening must therefore be rejected before it reaches LevelDB.
import { realpath } from 'node:fs/promises';
import { join } from 'node:path';
import { ClassicLevel, type DatabaseOptions } from 'classic-level';
import { makeDirectory } from '../../core/base/make-directory.ts';

/** Real paths of lock files, which may be links to those of other databases. */
const heldLocks = new Set<string>();

/** Rejects with errors for `storeError`. */
export async function openLevel<Key, Value>(
  path: string,
  options: DatabaseOptions<Key, Value> = {},
): Promise<ClassicLevel<Key, Value>> {
  // With the default mode, as LevelDB would. Callers create private directories beforehand.
  await makeDirectory(path, 0o777);
  const canonical = await realpath(path);
  const lock = await realpath(join(canonical, 'LOCK')).catch(() => join(canonical, 'LOCK'));
  if (heldLocks.has(lock)) throw Object.assign(new Error('already open'), { code: 'LEVEL_LOCKED' });
  const db = new ClassicLevel(canonical, options);
  heldLocks.add(lock);
  try {
    await db.open();
  } catch (error) {
    heldLocks.delete(lock);
    throw error;
  }
  db.once('closed', () => heldLocks.delete(lock));
  return db;
}
