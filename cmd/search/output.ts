// Formats matches, counts and the verdict of a search.
import { CSV_TIMES, formatCsvRow } from '../../src/core/search/csv.ts';
import { type FieldCounts, type SearchStatus } from '../../src/client/search/api.ts';
import { shownTenant } from '../../src/core/verify/logged-event.ts';
import { type Match } from '../../src/core/search/verify/match.ts';
import { hasControls } from '../cli/escape-controls.ts';
import { splitList, usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { eventLine, visible } from '../client/print-events.ts';
import { reportVerdict } from '../client/print.ts';
import { type Receiver } from '../../src/delivery/feed/batches.ts';
import { queryOf, type Flags } from './flags.ts';
import { ndjsonLine } from '../../src/delivery/feed/ndjson.ts';
import { encodeBase64, encodeHex } from '../../src/core/crypto/encoding.ts';
import { formatPayload } from '../../src/core/protocol/proofs/listed-entry.ts';
import { highlight } from '../../src/core/search/display.ts';
import { parseQuery } from '../../src/core/search/parse.ts';
import { hintLines, noteLines, type Advised } from './advice.ts';
import { cellsOf } from './fields.ts';
import { tableLines } from './table.ts';

export type Format = NonNullable<Flags['format']>;

/** What is printed after the results. */
export type Outcome = Advised & Pick<SearchStatus, 'verdict' | 'headline' | 'caveats'>;

/** The result that the flags request. Calling `lines` or `document` runs the search. */
export interface Answer {
  readonly lines: () => AsyncIterable<string>;
  /** The members of --json, apart from the verdict. */
  readonly document: () => Promise<object>;
  readonly status: () => Outcome;
}

/**
 * Maximum size of JSON output, which is built in memory as one document. The other formats stream.
 */
const JSON_BYTES_MAX = 64 * 2 ** 20;

const CSV_HEADER = `version,${CSV_TIMES.log},kind,writer,tenant,labels,payloadStatus,erasedBy,payload,payloadBase64,eventDigest,${CSV_TIMES.event}\r`;

/** Printing adds the LF of the row's CRLF. */
export const csvLine: typeof formatCsvRow = (cells) => formatCsvRow(cells).slice(0, -1);

/** Formats each match on its own, and in full. */
export function matchFormat(flags: Flags): {
  readonly header: readonly string[];
  readonly encode: (match: Match, checkpoint?: string) => string;
} {
  const fields = splitList(flags.fields);
  if (flags.format === 'ndjson') return { header: [], encode: ndjsonLine };
  if (flags.format === 'csv')
    return fields.length > 0
      ? { header: [csvLine(fields)], encode: (match) => csvLine(cellsOf(match, fields)) }
      : { header: [CSV_HEADER], encode: (match) => csvLine(csvCells(match)) };
  if (fields.length === 0)
    return { header: [], encode: (match) => eventLine({ ...match, time: match.searchTime }) };
  const shown = (cell: string | number = '') => visible(String(cell));
  return { header: [], encode: (match) => cellsOf(match, fields).map(shown).join('\t') };
}

export async function* matchLines(
  search: AsyncIterable<Match>,
  flags: Flags,
  context: ProcessContext,
): AsyncGenerator<string> {
  const fields = splitList(flags.fields);
  const matches = fields.length > 0 ? reportingUnseen(search, fields, context) : search;
  if (context.columns !== undefined && flags.format === undefined) {
    const query = parseQuery(queryOf(flags));
    yield* tableLines(matches, {
      width: context.columns,
      fields,
      isOneTenant: flags.tenant !== undefined,
      highlight: (text, field) => highlight(query, text, field),
    });
    return;
  }
  const { header, encode } = matchFormat(flags);
  yield* header;
  for await (const match of matches) yield encode(match);
}

/** A misspelt field would otherwise pass for one without values. */
async function* reportingUnseen(
  matches: AsyncIterable<Match>,
  fields: readonly string[],
  context: ProcessContext,
): AsyncGenerator<Match> {
  let unseen: readonly string[] | undefined;
  for await (const match of matches) {
    const cells = cellsOf(match, (unseen ??= fields));
    unseen = unseen.filter((_, i) => cells[i] === undefined);
    yield match;
  }
  for (const field of unseen ?? []) context.err(`No match has the field ${JSON.stringify(field)}.`);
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
  const { version, time, kind, writer, labels, payloadStatus, erasure, payload, eventDigest } = match;
  const content = payload && csvPayload(payload);
  return [
    version,
    new Date(time).toJSON(),
    kind,
    writer,
    shownTenant(match),
    labels && JSON.stringify(labels),
    payloadStatus,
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

export function printStatus(status: Outcome, flags: Flags, context: ProcessContext): void {
  reportVerdict(status.verdict, status, flags, context);
  for (const line of [...hintLines(status, flags), ...noteLines(status, flags)]) context.err(line);
}
