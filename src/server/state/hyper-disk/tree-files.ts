// Copies the images and leaf files of both trees, for state snapshots.
import { closeSync, existsSync, openSync, read, readdirSync } from 'node:fs';
import { appendFile, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { syncDirectory } from '../../../core/base/atomic-file.ts';
import { makeDirectory } from '../../../core/base/make-directory.ts';

export const INDEX_DIRECTORY = 'index';
const CHUNK_BYTES = 1024 * 1024;

export interface TreeChunk {
  readonly name: string;
  readonly bytes: Uint8Array;
}

export interface PinnedFiles {
  /** The chunks share one buffer, so each is valid only until the next. */
  readonly read: () => AsyncIterable<TreeChunk> | Iterable<TreeChunk>;
  readonly close: () => void;
}

export const isTreeFile = (name: string): boolean => /^(index\/)?(image|leaves-\d{1,9})$/.test(name);

function namesIn(path: string): string[] {
  return ['', `${INDEX_DIRECTORY}/`]
    .filter((folder) => existsSync(join(path, folder)))
    .flatMap((folder) => readdirSync(join(path, folder)).map((name) => folder + name))
    .filter(isTreeFile);
}

/**
 * An open file stays readable after it is replaced. Only this thread deletes leaf files, so opening
 * all of them synchronously includes those of the images. Loading an image deletes the others.
 */
export function pinTreeFiles(path: string): PinnedFiles {
  const files = new Map<string, number>();
  const close = (): void => files.forEach((fd) => closeSync(fd));
  try {
    for (const name of namesIn(path)) files.set(name, openSync(join(path, name), 'r'));
  } catch (error) {
    close();
    throw error;
  }
  return {
    close,
    async *read() {
      const bytes = new Uint8Array(CHUNK_BYTES);
      for (const [name, fd] of files) {
        for (;;) {
          const { bytesRead } = await promisify(read)(fd, bytes, 0, CHUNK_BYTES, null);
          if (bytesRead === 0) break;
          yield { name, bytes: bytes.subarray(0, bytesRead) };
        }
      }
    },
  };
}

/** Durable when it resolves. */
export async function appendTreeFile(path: string, { name, bytes }: TreeChunk): Promise<void> {
  const file = join(path, name);
  const isNew = !existsSync(file);
  if (isNew) await makeDirectory(dirname(file));
  await appendFile(file, bytes, { mode: 0o600, flush: true });
  if (isNew) await syncDirectory(dirname(file));
}

export async function removeTreeFiles(path: string): Promise<void> {
  for (const name of namesIn(path)) await rm(join(path, name));
}
