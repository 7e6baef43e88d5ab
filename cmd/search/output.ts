// Formats matches, counts and the verdict of a search.
import { formatCsvRow } from '../../src/search/csv.ts';
import { type FieldCounts, type Match, type SearchStatus } from '../../src/client/search/api.ts';
import { hasControls } from '../cli/escape-controls.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { eventLine, visible } from '../client/print-events.ts';
import { reportVerdict } from '../client/print.ts';
import { type Receiver } from './batches.ts';
import { type Flags } from './flags.ts';
import { ndjsonLine } from './ndjson.ts';
import { encodeBase64, encodeHex } from '../../src/crypto/encoding.ts';
import { formatPayload } from '../../src/protocol/proofs/listed-entry.ts';

type Format = NonNullable<Flags['format']>;

const CSV_HEADER =
  'version,time,kind,writer,tenant,labels,payload,erasedBy,event,eventBase64,eventDigest,eventTime\r';

/** Printing adds the LF of the row's CRLF. */
const csvLine: typeof formatCsvRow = (cells) => formatCsvRow(cells).slice(0, -1);

export function matchHeader(format: Format): readonly string[] {
  return format === 'csv' ? [CSV_HEADER] : [];
}

export function matchLine(match: Match, format: Format): string {
  if (format === 'ndjson') return ndjsonLine(match);
  if (format === 'csv') return csvLine(csvCells(match));
  return eventLine({ ...match, time: match.eventTime });
}

function csvCells(match: Match): readonly (string | number | undefined)[] {
  const { version, time, kind, writer, tenant, labels, payload, erasure, event, eventDigest } = match;
  const content = event && csvPayload(event);
  return [
    version,
    new Date(time).toJSON(),
    kind,
    writer,
    tenant,
    labels && JSON.stringify(labels),
    payload,
    erasure?.version,
    content?.event,
    content?.eventBase64,
    encodeHex(eventDigest),
    new Date(match.eventTime).toJSON(),
  ];
}

/** CSV has no escapes, so only base64 preserves a payload with control characters. */
function csvPayload(payload: Uint8Array): ReturnType<typeof formatPayload> {
  const content = formatPayload(payload);
  return hasControls(content.event ?? '') ? { eventBase64: encodeBase64(payload) } : content;
}

const MISSING = '(missing)';

/** The last row counts the matches without the field. Its value is null, or an empty cell. */
export function countLines({ values, missing }: FieldCounts, format: Format): readonly string[] {
  const rows = [...values, ...(missing > 0 ? [{ count: missing, value: null }] : [])];
  if (format === 'ndjson') return rows.map(({ count, value }) => JSON.stringify({ count, value }));
  if (format === 'csv')
    return ['count,value\r', ...rows.map(({ count, value }) => csvLine([count, value ?? undefined]))];
  const width = String(Math.max(values[0]?.count ?? 0, missing)).length;
  const shown = (value: string) => (value.trim() === MISSING ? JSON.stringify(value) : value);
  return rows.map(
    ({ count, value }) =>
      `${String(count).padStart(width)}  ${value === null ? MISSING : visible(shown(value))}`,
  );
}

/** Waits for a slow reader, so that results do not pile up in memory. */
export function printer(context: ProcessContext): Receiver<string> {
  return {
    bytesOf: (line) => Buffer.byteLength(line) + 1,
    async deliver(lines) {
      context.out(lines.join('\n'));
      await context.flush?.();
    },
  };
}

export function printStatus(
  { verdict, summary, hints, notes }: SearchStatus,
  flags: Flags,
  context: ProcessContext,
): void {
  reportVerdict(verdict, summary, flags, context);
  for (const hint of hints) context.err(`  ${hint}`);
  printNotes(notes, context);
}

export function printNotes(notes: SearchStatus['notes'], context: ProcessContext): void {
  for (const { message, query, time } of notes) {
    const suggestion = time ? `--time ${time}` : query;
    context.err(`Note: ${visible(suggestion === undefined ? message : `${message}: ${suggestion}`)}`);
  }
}
