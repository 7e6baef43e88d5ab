// Old data: the contents of a data directory that a recovery has replaced with the archive's, such
// as a restored snapshot. They move to a subfolder, which only the operator deletes, because they
// may hold events that the archive lacks. Erasures do not reach them, so the node reports them.
import { existsSync } from 'node:fs';
import { readdir, rename } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { syncDirectory } from '../../../core/base/atomic-file.ts';
import { makeDirectory } from '../../../core/base/make-directory.ts';
import { writeState } from './directory-state.ts';
import { checkStopped, type NodeData } from './rebuild.ts';

const PREFIX = 'old-data-';
/** The identity moves last, so a subfolder without it is an interrupted move. */
const IDENTITY = 'node.json';
/** These belong to the directory, and not to its log. */
const STAYING = ['state.json', 'reserve', 'lost+found'];

/** The absolute paths, oldest first. */
export async function findOldData(path: string): Promise<readonly string[]> {
  const names = existsSync(path) ? await readdir(path) : [];
  return names
    .filter((name) => name.startsWith(PREFIX))
    .sort()
    .map((name) => resolve(path, name));
}

/** The subfolder of an interrupted `moveToOldData`, if there is one. */
export async function findUnfinishedMove(path: string): Promise<string | undefined> {
  return (await findOldData(path)).find((folder) => !existsSync(join(folder, IDENTITY)));
}

/**
 * Empties the directory for a restore, and returns the subfolder. No node starts on it meanwhile.
 */
export async function moveToOldData(data: NodeData, vkey: string, now: number): Promise<string> {
  const { path } = data;
  await checkStopped(data);
  await writeState(path, { state: 'recovering', vkey });
  const time = new Date(now).toISOString().replace(/[:.]/g, '-');
  const folder = (await findUnfinishedMove(path)) ?? resolve(path, PREFIX + time);
  await makeDirectory(folder);
  const others = (await readdir(path)).filter(
    (name) => name !== IDENTITY && !STAYING.includes(name) && !name.startsWith(PREFIX),
  );
  for (const names of [others, [IDENTITY]]) {
    for (const name of names) await rename(join(path, name), join(folder, name));
    for (const directory of [folder, path]) await syncDirectory(directory);
  }
  return folder;
}
