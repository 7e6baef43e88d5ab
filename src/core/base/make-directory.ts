// The equivalent of `mkdir -p`.
import { mkdirSync, statSync } from 'node:fs';
import { mkdir, stat } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';

/**
 * Creates a directory and its missing parents. Returns the topmost one created, or undefined if it
 * already existed. Node's recursive `mkdir` loops forever on ENOENT under an existing parent, as in
 * /proc and autofs mounts.
 */
export async function makeDirectory(path: string, mode = 0o700): Promise<string | undefined> {
  const absolute = resolve(path);
  if (await tryMkdir(absolute, mode, true)) return absolute;
  if (await isDirectory(absolute)) return undefined;
  // A concurrent call may have created the parent.
  const parent = dirname(absolute);
  const first = (await isDirectory(parent)) ? undefined : await makeDirectory(parent, mode);
  const created = (await tryMkdir(absolute, mode, false)) ? absolute : undefined;
  return first ?? created;
}

/** Like `makeDirectory`, for callers that cannot wait. */
export function makeDirectorySync(path: string): void {
  const absolute = resolve(path);
  const stats = () => statSync(absolute, { throwIfNoEntry: false });
  if (stats()?.isDirectory()) return;
  if (dirname(absolute) !== absolute) makeDirectorySync(dirname(absolute));
  try {
    mkdirSync(absolute, { mode: 0o700 });
  } catch (error) {
    // Another process may have created the directory.
    if (!stats()?.isDirectory()) throw error;
  }
}

/** Returns false if the directory exists, or if its parent is missing and that is allowed. */
async function tryMkdir(path: string, mode: number, allowMissingParent: boolean): Promise<boolean> {
  try {
    await mkdir(path, { mode });
    return true;
  } catch (error) {
    const isMissing = (error as NodeJS.ErrnoException).code === 'ENOENT';
    if ((allowMissingParent && isMissing) || (await isDirectory(path))) return false;
    throw error;
  }
}

/** True if the path is a directory. False if it is missing or inaccessible. */
export async function isDirectory(path: string): Promise<boolean> {
  return await stat(path).then(
    (found) => found.isDirectory(),
    () => false,
  );
}
