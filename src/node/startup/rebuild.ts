// Moves a node's data aside to be refetched from the cluster. The database, segments, tree
// images and log are renamed, not deleted, to allow inspection. Keys, identity and the outbox stay.
import { existsSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { QedError, reasonOf } from '../../base/errors.ts';
import { nodeDisk } from '../../storage/disk.ts';
import { etcdFolder, setAsideDirectory } from './data-directory.ts';
import { readIdentity } from './identity.ts';

const REQUEST_FILE = 'rebuild-requested';

export async function requestRebuild(path: string): Promise<void> {
  if (!readIdentity(path))
    throw new QedError('option-malformed', `cannot rebuild ${path}: it is not the data directory of a node`, {
      hint: 'Check --path. A node without data only needs qed start with --join-addr.',
    });
  await writeFile(join(path, REQUEST_FILE), '').catch((cause: unknown) => {
    throw new QedError('store-failed', `cannot rebuild ${path}: ${reasonOf(cause)}`, { cause });
  });
}

/** A request applies to one start, so a node whose rebuild is refused can still use its data. */
export async function takeRebuildRequest(path: string): Promise<boolean> {
  const file = join(path, REQUEST_FILE);
  if (!existsSync(file)) return false;
  await rm(file);
  return true;
}

export interface NodeData {
  /** The data directory. */
  readonly path: string;
  readonly raftPath: string;
}

/** Throws `store-locked` while a node runs on this data. */
export async function checkStopped({ path, raftPath }: NodeData): Promise<void> {
  for (const folder of [raftPath, etcdFolder(path)]) {
    if (!existsSync(folder)) continue;
    // A running node holds this lock.
    const unlock = await nodeDisk.lock(join(folder, 'lock'));
    await unlock();
  }
}

/** Returns the new names. Throws `store-locked` while a node runs on this data. */
export async function setAside({ path, raftPath }: NodeData, now: number): Promise<readonly string[]> {
  const directories = [raftPath, join(path, 'db'), join(path, 'segments'), join(path, 'hyper')].filter(
    (directory) => existsSync(directory),
  );
  await checkStopped({ path, raftPath });
  const renamed: string[] = [];
  // The log is renamed first. Without it the node has to join again, even if renaming the rest
  // fails.
  for (const directory of directories) renamed.push(await setAsideDirectory(directory, now));
  return renamed;
}
