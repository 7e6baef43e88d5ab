// Files that a command writes for the user. A failed write must keep the previous content.
import { realpathSync, statSync, writeFileSync } from 'node:fs';
import { writeFileAtomicSync } from '../../src/base/atomic-file.ts';

/** The file to rename over, behind any symbolic link. Undefined for a device or a pipe. */
export function replaceablePath(path: string): string | undefined {
  const stat = statSync(path, { throwIfNoEntry: false });
  if (!stat) return path;
  return stat.isFile() ? realpathSync(path) : undefined;
}

/** Readable only by its owner, because a proof can contain payloads and the tenant key. */
export function writeOutputFile(path: string, text: string): void {
  const target = replaceablePath(path);
  if (target === undefined) writeFileSync(path, text);
  else writeFileAtomicSync(target, text);
}
