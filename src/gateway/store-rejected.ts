import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory } from '../base/atomic-file.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { type SpoolEvent } from './spool.ts';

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
  await appendFile(join(directory, 'refused.ndjson'), `${line}\n`, { mode: 0o600, flush: true });
  await syncDirectory(directory);
}
