import { existsSync } from 'node:fs';
import { constants, open } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory } from '../../core/base/atomic-file.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { type SpoolEvent } from './spool.ts';

const { O_APPEND, O_CREAT, O_NOFOLLOW, O_RDWR } = constants;
const FILE = 'refused.ndjson';

/** An operator acknowledges rejected events by taking their file out of the spool. */
export function hasRefusedFile(directory: string): boolean {
  return existsSync(join(directory, FILE));
}

/** Appends a rejected event to refused.ndjson, which then has the only copy of its payload. */
export async function storeRejected(
  directory: string,
  { eventDigest, event, labels, tenant }: SpoolEvent,
  offset: number,
  reason: string,
): Promise<void> {
  const eventBase64 = event && Buffer.from(event).toString('base64');
  const line = JSON.stringify({
    offset,
    reason,
    eventDigest: encodeHex(eventDigest),
    labels,
    tenant,
    eventBase64,
  });
  const file = await open(join(directory, FILE), O_RDWR | O_APPEND | O_CREAT | O_NOFOLLOW, 0o600);
  try {
    const { size } = await file.stat();
    // A crash can leave a partial line, which must not corrupt this one.
    const last = Buffer.from('\n');
    if (size > 0) await file.read(last, 0, 1, size - 1);
    await file
      .appendFile(`${last.toString() === '\n' ? '' : '\n'}${line}\n`)
      .catch(async (error: unknown) => {
        await file.truncate(size);
        throw error;
      });
    await file.sync();
  } finally {
    await file.close();
  }
  await syncDirectory(directory);
}
