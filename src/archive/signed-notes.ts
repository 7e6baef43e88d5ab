// The signed notes at the top of an archive.
import { QedError } from '../base/errors.ts';
import { decodeUtf8 } from '../crypto/encoding.ts';
import { type File, type Files, type WritableFiles } from '../storage/archive-files.ts';

export const CHECKPOINT = 'checkpoint';
export const NEXT = 'next';
export const BACKUPS = 'backups/';
export const BACKUP_NAME = /^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/;

/** Empty for an HTTP location, which cannot be listed. */
export async function backupPaths(files: Files & Partial<Pick<WritableFiles, 'list'>>): Promise<string[]> {
  const paths: string[] = [];
  for await (const path of files.list?.(BACKUPS) ?? [])
    if (BACKUP_NAME.test(path.slice(BACKUPS.length))) paths.push(path);
  return paths;
}

export async function readNote(files: Files, path: string): Promise<string | undefined> {
  const file = await files.get(path);
  return file && textOf(file, `${path} of ${files.name}`);
}

export function textOf({ bytes }: File, path: string): string {
  const text = decodeUtf8(bytes);
  if (text !== undefined) return text;
  throw new QedError('note-malformed', `${path} is not UTF-8`);
}
