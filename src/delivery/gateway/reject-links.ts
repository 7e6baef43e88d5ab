// A spool can come from a tenant. LevelDB and the disk reserve would write through its links.
import { existsSync } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { QedError } from '../../core/base/errors.ts';

/** Not recursive, because other subdirectories, such as lost+found, may be unreadable. */
export async function rejectLinks(spool: string): Promise<void> {
  for (const directory of [spool, join(spool, 'db'), join(spool, 'guard')].filter(existsSync)) {
    const entries = await readdir(directory, { withFileTypes: true });
    const link = entries.find((entry) => entry.isSymbolicLink());
    if (link)
      throw new QedError('store-failed', `${join(directory, link.name)} is a symbolic link`, {
        hint: 'A spool has no links. Find out who created it, and remove it.',
      });
  }
}
