// The signed notes at the top of an archive.
import { QedError } from '../base/errors.ts';
import { decodeUtf8 } from '../crypto/encoding.ts';
import { type File, type Files } from '../storage/archive-files.ts';

export const CHECKPOINT = 'checkpoint';
export const NEXT = 'next';

export async function readNote(files: Files, path: string): Promise<string | undefined> {
  const file = await files.get(path);
  return file && textOf(file, `${path} of ${files.name}`);
}

export function textOf({ bytes }: File, path: string): string {
  const text = decodeUtf8(bytes);
  if (text !== undefined) return text;
  throw new QedError('note-malformed', `${path} is not UTF-8`);
}
