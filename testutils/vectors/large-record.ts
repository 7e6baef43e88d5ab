// Expands `largeRecord` of sdk.json: an event that masking would take past the size limit.
import { readFileSync } from 'node:fs';
import { PAYLOAD_SALT_BYTES } from '../../src/core/protocol/audit-event.ts';
import { EVENT_BYTES_MAX } from '../../src/core/protocol/limits.ts';
import { type AuditEvent } from '../../src/client/audit-event.ts';

const PADDING = '<padding>';

/**
 * The largest event that gets `[redacted]`, and the next. `extraBytes` is what an implementation's
 * encoding adds to canonical JSON.
 */
export function largeRecords(extraBytes = 0): { event: AuditEvent; payload: string }[] {
  const { largeRecord } = JSON.parse(readFileSync(new URL('sdk.json', import.meta.url).pathname, 'utf8')) as {
    largeRecord: { event: AuditEvent; redacted: string; shortest: string };
  };
  const { event, redacted, shortest } = largeRecord;
  const taken = Buffer.byteLength(redacted) - PADDING.length + 2 * PAYLOAD_SALT_BYTES + extraBytes;
  return [redacted, shortest].map((payload, excess) => {
    const pad = (text: string) => text.replace(PADDING, 'x'.repeat(EVENT_BYTES_MAX - taken + excess));
    return { event: JSON.parse(pad(JSON.stringify(event))) as AuditEvent, payload: pad(payload) };
  });
}
