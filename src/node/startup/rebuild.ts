// Moves a node's data aside to be refetched from the cluster. The database, segments, tree
// images and log are renamed, not deleted, to allow inspection. Keys, identity and the outbox stay.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { nodeDisk } from '../../storage/disk.ts';
import { etcdFolder, setAsideDirectory } from './data-directory.ts';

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
