// Formats matches, counts and the verdict of a search.
import { CSV_TIMES, formatCsvRow } from '../../src/search/csv.ts';
import {
  type FieldCounts,
  type Match,
  type NodeNote,
  type Note,
  type SearchStatus,
} from '../../src/client/search/api.ts';
import { hasControls } from '../cli/escape-controls.ts';
import { usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { eventLine, visible } from '../client/print-events.ts';
import { reportVerdict } from '../client/print.ts';
import { type Receiver } from '../../src/feed/batches.ts';
import { type Flags } from './flags.ts';
import { ndjsonLine } from '../../src/feed/ndjson.ts';
import { encodeBase64, encodeHex } from '../../src/crypto/encoding.ts';
import { formatPayload } from '../../src/protocol/proofs/listed-entry.ts';

type Format = NonNullable<Flags['format']>;

/** What is printed after the results. */
export interface Outcome extends Pick<SearchStatus, 'verdict' | 'summary' | 'hints'> {
  readonly notes: readonly (Note | NodeNote)[];
}

/** The result that the flags request. Calling `lines` or `document` runs the search. */
export interface Answer {
  readonly lines: () => AsyncIterable<string>;
  /** The members of --json, apart from the verdict. */
  readonly document: () => Promise<object>;
  readonly status: () => Outcome;
}

/** One JSON document is built in memory. The other formats stream. */
const JSON_BYTES_MAX = 64 * 2 ** 20;

const CSV_HEADER = `version,${CSV_TIMES.log},kind,writer,tenant,labels,payload,erasedBy,event,eventBase64,eventDigest,${CSV_TIMES.event}\r`;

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

export async function* matchLines(search: AsyncIterable<Match>, format: Format): AsyncGenerator<string> {
  yield* matchHeader(format);
  for await (const match of search) yield matchLine(match, format);
}

export async function collect(search: AsyncIterable<Match>): Promise<object[]> {
  const events: object[] = [];
  let bytes = 0;
  for await (const match of search) {
    bytes += JSON.stringify(match).length;
    if (bytes > JSON_BYTES_MAX)
      throw usage('the result is too large for --json', { hint: 'Use --format ndjson, or --limit.' });
    events.push(match);
  }
  return events;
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

export const noSuchField = (field: string): string => `No match has the field ${JSON.stringify(field)}.`;

const MISSING = '(missing)';

/** The last row counts the matches without the field. Its value is null, or an empty cell. */
export function countLines(
  { values, missing }: Pick<FieldCounts, 'values' | 'missing'>,
  format: Format,
): readonly string[] {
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
  { verdict, summary, hints, notes }: Outcome,
  flags: Flags,
  context: ProcessContext,
): void {
  reportVerdict(verdict, summary, flags, context);
  for (const hint of hints) context.err(`  ${hint}`);
  printNotes(notes, context);
}

export function printNotes(notes: Outcome['notes'], context: ProcessContext): void {
  for (const note of notes) {
    const { message, query } = note;
    const suggestion = 'time' in note ? `--time ${note.time}` : (query ?? undefined);
    context.err(`Note: ${visible(suggestion === undefined ? message : `${message}: ${suggestion}`)}`);
  }
}
