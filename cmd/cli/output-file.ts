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
  const output = openOutput(path, flag);
  try {
    for await (const text of parts) output.write(text);
    await output.commit();
  } finally {
    output.close();
  }
}

interface Output {
  readonly write: (text: string) => void;
  readonly commit: () => Promise<void>;
  readonly close: () => void;
}

/** Replaces a regular file only on `commit`, so that a failed write keeps the earlier one. */
function openOutput(path: string, flag: string): Output {
  const failure = (cause: unknown) =>
    usage(`${flag}: ${path} cannot be written: ${reasonOf(cause)}`, { cause });
  let file: number | undefined;
  let pending: { readonly from: string; readonly to: string } | undefined;

  function open(given: string): number {
    const to = replaceablePath(given);
    if (to === undefined) return openSync(given, 'w');
    const from = temporaryPath(to);
    const opened = openSync(from, 'wx', 0o600);
    pending = { from, to };
    return opened;
  }

  return {
    write(text) {
      try {
        // Unlike writeSync, this does not return after a partial write to a full disk.
        writeFileSync((file ??= open(path)), text);
      } catch (cause) {
        throw failure(cause);
      }
    },
    async commit() {
      if (file === undefined || !pending) return;
      try {
        fsyncSync(file);
        await renameDurably(pending.from, pending.to);
      } catch (cause) {
        throw failure(cause);
      }
    },
    close() {
      if (file !== undefined) closeSync(file);
      if (pending) rmSync(pending.from, { force: true });
    },
  };
}
