// The end of a log that the node's own entries do not record: a successor replaced the log after a
// loss, or it was closed after the restored backup. Unless the node serves it, readers take the log
// for the last of its series, and report the events of its successors as absent.
import { existsSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { SUCCESSOR } from '../../archive/successor-file.ts';
import { writeFileAtomic } from '../../base/atomic-file.ts';
import { QedError } from '../../base/errors.ts';
import { decodeJson } from '../../crypto/encoding.ts';

/** Keeps the archive's verified successor file in a data directory, or removes it. */
export function saveKnownEnd(path: string, bytes: Uint8Array | undefined): Promise<void> {
  const file = join(path, SUCCESSOR);
  return bytes ? writeFileAtomic(file, bytes) : rm(file, { force: true });
}

/** The signature is left to the clients, which verify it anyway. */
export async function loadKnownEnd(path: string): Promise<object | undefined> {
  const file = join(path, SUCCESSOR);
  if (!existsSync(file)) return undefined;
  const json = decodeJson(await readFile(file));
  if (typeof json === 'object' && json !== null) return json;
  throw new QedError('store-corrupt', `${file} is not a JSON object`, {
    hint: `Copy the file "${SUCCESSOR}" from the archive.`,
  });
}
