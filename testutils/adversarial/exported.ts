// Reads events from exports and command output as another program would, without verification.
import { z } from 'zod';
import { readable } from '../reference/compact.ts';
import { parseCsvRow } from '../reference/csv.ts';
import { decodeJson } from '../../src/core/crypto/encoding.ts';
import { fieldOf, fieldsOf, itemsOf } from '../../src/core/base/json.ts';

/** An event in the output of --json, or in CSV. */
export const eventJson = z
  .object({ version: z.int(), time: z.int(), eventDigest: z.string(), payload: z.string().optional() })
  .transform(({ version, time, eventDigest, payload = null }) => ({
    version,
    time,
    digest: eventDigest,
    payload,
  }));

/** An event in an export or a feed, whose payload is in `event`. */
export const sentEventJson = z.preprocess(
  (json) => ({ ...fieldsOf(json), payload: fieldOf(json, 'event') }),
  eventJson,
);

export function exportedEvents(text: string): z.output<typeof eventJson>[] {
  if (text.startsWith('{')) return exportedEntries(text).map((entry) => sentEventJson.parse(entry));
  const lines = text.trimEnd().split(/\r?\n/);
  const rows = lines.slice(1).map((line) => {
    const cells = parseCsvRow(line) ?? [];
    const row = Object.fromEntries(lines[0]!.split(',').map((name, i) => [name, cells[i]]));
    return { ...row, version: Number(row['version']), time: Date.parse(row['logTime'] ?? '') };
  });
  return rows.map((row) => eventJson.parse(row));
}

export function exportedEntries(text: string): unknown[] {
  return text.split('\n').flatMap((line) => {
    const { entries, events } = fieldsOf(fieldOf(readable(decodeJson(line)), 'response'));
    return itemsOf(entries ?? events);
  });
}
