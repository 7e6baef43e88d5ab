// The file in which a sole writer saves the nonces of its manifests
// (archive/publish/sole-writer.ts).
import { randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { NONCE_BYTES, withNonce, type OwnWrites } from '../../archive/publish/sole-writer.ts';
import { writeFileAtomic } from '../../../core/base/atomic-file.ts';
import { QedError, reasonOf } from '../../../core/base/errors.ts';
import { fieldOf } from '../../../core/base/json.ts';
import { decodeJson, encodeHex } from '../../../core/crypto/encoding.ts';

const schema = z.object({ location: z.string(), sequence: z.int().min(0), nonces: z.array(z.string()) });

export const ownWritesFile = (path: string): string => join(path, 'archive.json');

/** A missing or corrupt file counts as no writes, so the node refuses every marked manifest. */
export async function readOwnWrites(path: string): Promise<OwnWrites | undefined> {
  const file = ownWritesFile(path);
  try {
    return schema.safeParse(decodeJson(await readFile(file))).data;
  } catch (cause) {
    if (fieldOf(cause, 'code') === 'ENOENT') return undefined;
    throw failure(`cannot read ${file}`, cause);
  }
}

export async function saveOwnWrites(path: string, writes: OwnWrites): Promise<void> {
  const file = ownWritesFile(path);
  await writeFileAtomic(file, `${JSON.stringify(writes)}\n`).catch((cause: unknown) => {
    throw failure(`cannot write ${file}`, cause);
  });
}

/** Resolves with a new nonce once it is durable. `location` is for a disk without any writes. */
export async function saveNonce(path: string, location: string): Promise<string> {
  const own = (await readOwnWrites(path)) ?? { location, sequence: 0, nonces: [] };
  const nonce = encodeHex(randomBytes(NONCE_BYTES));
  await saveOwnWrites(path, withNonce(own, nonce));
  return nonce;
}

function failure(operation: string, cause: unknown): QedError {
  return new QedError('store-failed', `${operation}: ${reasonOf(cause)}`, {
    hint: 'Check the free space and the permissions of the data directory.',
    cause,
  });
}
