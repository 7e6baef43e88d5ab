// Files that a command writes for the user. A failed write must keep the previous content.
import { closeSync, fsyncSync, openSync, realpathSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { renameDurably, temporaryPath, writeFileAtomicSync } from '../../src/base/atomic-file.ts';
import { reasonOf } from '../../src/base/errors.ts';
import { usage } from './flags.ts';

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

/** Like `writeOutputFile`, for a stream. `flag` names the path in errors. */
export async function writeOutputParts(
  path: string,
  flag: string,
  parts: AsyncIterable<string>,
): Promise<void> {
  async function attempt<Result>(work: () => Result | Promise<Result>): Promise<Result> {
    try {
      return await work();
    } catch (cause) {
      throw usage(`${flag}: ${path} cannot be written: ${reasonOf(cause)}`, { cause });
    }
  }
  const target = await attempt(() => replaceablePath(path));
  const written = target === undefined ? path : temporaryPath(target);
  let file: number | undefined;
  const opened = () => (file ??= openSync(written, target === undefined ? 'w' : 'wx', 0o600));
  try {
    // Unlike writeSync, this does not return after a partial write to a full disk.
    for await (const text of parts) await attempt(() => writeFileSync(opened(), text));
    if (file === undefined || target === undefined) return;
    await attempt(() => fsyncSync(opened()));
    await attempt(() => renameDurably(written, target));
  } finally {
    if (file !== undefined) closeSync(file);
    if (file !== undefined && target !== undefined) rmSync(written, { force: true });
  }
}
