// Expands directories in a fixed order, which resumption depends on.
import { readdirSync, realpathSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { QedError, reasonOf, usage } from '../../core/base/errors.ts';

export interface InputFile {
  readonly path: string;
  readonly bytes: number;
}

/** Recursive and sorted by name. Skips hidden entries, and files that were already listed. */
export function listFiles(paths: readonly string[]): InputFile[] {
  const seen = new Set<string>();
  return paths.flatMap((path) => walk(path, seen));
}

function walk(path: string, seen: Set<string>): InputFile[] {
  try {
    const stat = statSync(path);
    if (!stat.isFile() && !stat.isDirectory())
      throw usage(`${path} is not a file or directory: pipe it to standard input`);
    // Log directories often have a symbolic link to the current file.
    const target = realpathSync(path);
    if (seen.has(target)) return [];
    seen.add(target);
    if (stat.isFile()) return [{ path, bytes: stat.size }];
    const names = readdirSync(path).filter((name) => !name.startsWith('.'));
    return names.toSorted().flatMap((name) => walk(join(path, name), seen));
  } catch (error) {
    throw error instanceof QedError ? error : usage(`cannot read ${path}: ${reasonOf(error)}`);
  }
}
