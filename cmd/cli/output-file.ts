// Files that a command writes for the user. A failed or interrupted write keeps the previous
// content, and leaves no other file. Only SIGKILL or a power failure can leave the temporary one.
import { closeSync, fsync, openSync, realpathSync, statSync, writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { renameDurably, temporaryPath } from '../../src/core/base/atomic-file.ts';
import { reasonOf } from '../../src/core/base/errors.ts';
import { removeAtExit, removeNow } from '../../src/server/storage/remove-at-exit.ts';
import { usage } from './flags.ts';

/** Readable only by its owner, because a proof can contain payloads and the tenant key. */
const PRIVATE_MODE = 0o600;
/** The mode of a file that is meant for others. The umask applies. */
export const SHARED_MODE = 0o666;

/** The file to rename over, behind any symbolic link. Undefined for a device or a pipe. */
export function replaceablePath(path: string): string | undefined {
  const stat = statSync(path, { throwIfNoEntry: false });
  if (!stat) return path;
  return stat.isFile() ? realpathSync(path) : undefined;
}

export function writeOutputFile(path: string, text: string, mode = PRIVATE_MODE): Promise<void> {
  return write(path, [text], mode, (cause) => cause);
}

/** Like `writeOutputFile`, for a stream. `flag` names the path in errors. */
export function writeOutputParts(path: string, flag: string, parts: AsyncIterable<string>): Promise<void> {
  return write(path, parts, PRIVATE_MODE, (cause) =>
    usage(`${flag}: ${path} cannot be written: ${reasonOf(cause)}`, { cause }),
  );
}

/** `explain` converts the errors of the file, but not those of `parts`. */
async function write(
  path: string,
  parts: Iterable<string> | AsyncIterable<string>,
  mode: number,
  explain: (cause: unknown) => unknown,
): Promise<void> {
  async function attempt<Result>(work: () => Result | Promise<Result>): Promise<Result> {
    try {
      return await work();
    } catch (cause) {
      throw explain(cause);
    }
  }
  const target = await attempt(() => replaceablePath(path));
  const written = target === undefined ? path : temporaryPath(target);
  let file: number | undefined;
  function opened(): number {
    if (file !== undefined) return file;
    file = openSync(written, target === undefined ? 'w' : 'wx', mode);
    if (target !== undefined) removeAtExit(written);
    return file;
  }
  try {
    // Unlike writeSync, this does not return after a partial write to a full disk.
    for await (const text of parts) await attempt(() => writeFileSync(opened(), text));
    if (file === undefined || target === undefined) return;
    // Asynchronous, so that a signal that arrived during the writes is handled before the rename.
    await attempt(() => promisify(fsync)(opened()));
    await attempt(() => renameDurably(written, target));
  } finally {
    if (file !== undefined) closeSync(file);
    if (file !== undefined && target !== undefined) removeNow(written);
  }
}
