// The rows of an export. NDJSON and CSV have the same fields.
import { type Fields } from '../base/json.ts';
import { decodeJson } from '../crypto/encoding.ts';
import {
  formatListedEntry,
  headerOf,
  readListedEntry,
  type ListedEntry,
  type OpenedEvent,
} from '../protocol/proofs/listed-entry.ts';
import { guarded, malformed, readFields } from '../protocol/proofs/proof.ts';
import { CHAINS_MAX } from '../protocol/proofs/chain-query.ts';
import { LIST_ENTRIES_MAX } from '../protocol/proofs/list-proof.ts';
import { type PayloadCounts, type PayloadStatus, type VerifiedEvent } from '../protocol/proofs/payloads.ts';
import { type VerifiedSnapshot } from '../protocol/proofs/verify.ts';
import { type VerifiedFind } from './saved-label.ts';
import { type ListOptions } from './list.ts';
import { formatCsvRow, parseCsvRow } from './csv.ts';

export type ExportFormat = 'ndjson' | 'csv';

export const EXPORT_FORMAT = 'qed-export/v2';
/** Merged chains each round their share of a page up. */
const PAGE_ROWS_MAX = LIST_ENTRIES_MAX + CHAINS_MAX;
/** Several times the size limit of the response that a page came from. */
export const PAGE_CHARS_MAX = 32 * 1024 * 1024;

export interface ExportOptions extends Omit<ListOptions, 'detail'> {
  /** Default: `ndjson`. */
  readonly format?: ExportFormat | undefined;
  /** Default: `asc`. `desc` requires a tenant or label. */
  readonly order?: 'asc' | 'desc' | undefined;
}

export interface VerifiedExport extends VerifiedSnapshot {
  /** Set if the file has only the events of a tenant or label query. */
  readonly selection?: Pick<VerifiedFind, 'query' | 'tenant' | 'bounds' | 'statement'>;
  /** The first and the last version that the file covers. */
  readonly from: number;
  readonly to: number;
  readonly events: number;
  readonly payloads: PayloadCounts;
}

const COLUMNS = [
  'version',
  'time',
  'kind',
  'writer',
  'tenant',
  'labels',
  'payload',
  'erasedBy',
  'event',
  'eventBase64',
  'eventDigest',
  'hyperDigest',
  'indexDigest',
  'headerDigest',
  'header',
  'tenantKey',
  'proof',
] as const;
/** In CSV, these cells hold JSON. */
const JSON_COLUMNS: ReadonlySet<string> = new Set(['version', 'kind', 'labels', 'erasedBy', 'proof']);
export const CSV_HEADER = `${COLUMNS.join(',')}\r\n`;

function formatRow(
  format: ExportFormat,
  event: OpenedEvent,
  payload: string,
  proof: object | undefined,
): string {
  const json = formatListedEntry(event);
  const time = format === 'csv' ? new Date(event.time).toJSON() : event.time;
  const row = {
    ...json,
    time,
    payload,
    proof,
    writer: headerOf(event).writer,
    tenant: json.tenant?.name,
    tenantKey: json.tenant?.key,
  };
  return formatFields(format, row);
}

function formatFields(
  format: ExportFormat,
  row: Readonly<Record<string, string | number | object | undefined>>,
): string {
  if (format === 'ndjson')
    return `${JSON.stringify(Object.fromEntries(COLUMNS.map((name) => [name, row[name]])))}\n`;
  return formatCsvRow(
    COLUMNS.map((name) => row[name]).map((cell) => (typeof cell === 'object' ? JSON.stringify(cell) : cell)),
  );
}

export interface Row {
  readonly entry: ListedEntry | undefined;
  /** The declared status, not verified. */
  readonly payload: unknown;
  readonly proof: unknown;
  readonly text: string;
  readonly format: ExportFormat;
}

function parseRow(format: ExportFormat, text: string): Row {
  const {
    payload,
    proof,
    writer: _writer,
    tenant,
    tenantKey,
    ...fields
  } = format === 'csv' ? readCsvRow(text) : readFields(readJson(text), 'a row');
  const entry =
    fields['version'] === undefined
      ? undefined
      : readListedEntry(
          tenant === undefined ? fields : { ...fields, tenant: { name: tenant, key: tenantKey } },
        );
  return { entry, payload, proof, text, format };
}

export function startsExport(firstLine: string): boolean {
  if (firstLine === CSV_HEADER) return true;
  if (firstLine.startsWith('{"proof":')) return firstLine.includes(`"format":"${EXPORT_FORMAT}"`);
  return /^\{"version":\d+,"time":\d+,"kind":\d+,/.test(firstLine) && firstLine.includes('"hyperDigest":');
}

/** Also true for a header or row whose separators, spacing or field order were changed. */
export function resemblesExport(row: string): boolean {
  const hasColumns = ['hyperDigest', 'indexDigest', 'headerDigest'].every((name) => row.includes(name));
  return hasColumns || row.includes(`"${EXPORT_FORMAT}"`);
}

/** Yields the rows, skipping the CSV header. */
async function* readRows(parts: AsyncIterable<string> | Iterable<string>): AsyncGenerator<Row, void> {
  let format: ExportFormat | undefined;
  for await (const text of readLines(parts)) {
    if (format === undefined) {
      format = text.startsWith('{') ? 'ndjson' : 'csv';
      if (format === 'csv') {
        if (text !== CSV_HEADER) throw malformed('the file', 'is neither NDJSON nor CSV of this format');
        continue;
      }
    }
    yield parseRow(format, text);
  }
}

/** Yields rows with their line terminator. In CSV, a quoted newline belongs to the row. */
async function* readLines(parts: AsyncIterable<string> | Iterable<string>): AsyncGenerator<string, void> {
  let rest = '';
  /** The offset up to which `rest` has been scanned for newlines and quotes. */
  let searched = 0;
  let isQuoted = false;
  let isJson: boolean | undefined;
  for await (const part of parts) {
    rest += part;
    isJson ??= rest === '' ? undefined : rest.startsWith('{');
    let from = 0;
    for (let end = rest.indexOf('\n', searched); end >= 0; end = rest.indexOf('\n', searched)) {
      if (isJson !== true && rest.slice(searched, end).split('"').length % 2 === 0) isQuoted = !isQuoted;
      searched = end + 1;
      if (isQuoted) continue;
      yield rest.slice(from, searched);
      from = searched;
    }
    rest = rest.slice(from);
    searched -= from;
    if (rest.length > LINE_CHARS_MAX) throw malformed('the file', 'has a row that is too long');
  }
  if (rest !== '') throw malformed('the file', 'is truncated in the middle of a row');
}

/** An event is at most 1 MiB, and JSON escaping can expand it sixfold. */
const LINE_CHARS_MAX = 8 * 1024 * 1024;

function readJson(text: string): unknown {
  const json = decodeJson(text);
  if (json === undefined) throw malformed('the file', 'has a row with invalid JSON');
  return json;
}

function readCsvRow(text: string): Fields {
  const cells = parseCsvRow(text);
  if (cells?.length !== COLUMNS.length)
    throw malformed('the file', `has a row that is not CSV with ${COLUMNS.length} columns`);
  const fields: Record<string, unknown> = {};
  for (const [i, name] of COLUMNS.entries()) {
    const cell = cells[i];
    if (cell !== undefined) fields[name] = JSON_COLUMNS.has(name) ? readJson(cell) : cell;
  }
  return { ...fields, time: Date.parse(String(fields['time'])) };
}

/** A page without events has one row with only the proof. */
export function formatPage(format: ExportFormat, events: readonly VerifiedEvent[], proof: object): string {
  if (events.length === 0) return formatFields(format, { proof });
  return events
    .map((event, i) =>
      formatRow(format, event, event.status ?? 'not-requested', i === events.length - 1 ? proof : undefined),
    )
    .join('');
}

export interface RowPage {
  readonly rows: readonly Row[];
  readonly proof: Fields;
}

/** The two statuses that depend on the reader's clock. */
const isMissing = (status: unknown): status is PayloadStatus => status === 'expired' || status === 'withheld';

/**
 * Formats the verified events again. Otherwise another parser could read values that were not
 * verified, such as a false writer or a duplicate field.
 */
export function checkCanonical(rows: readonly Row[], events: readonly VerifiedEvent[], proof: object): void {
  const declared = events.map((event, i) => {
    const payload = rows[i]?.payload;
    return isMissing(event.status) && isMissing(payload) ? { ...event, status: payload } : event;
  });
  if (formatPage(rows[0]!.format, declared, proof) !== rows.map(({ text }) => text).join(''))
    throw malformed('the file', 'has a row that is not the canonical encoding of its proven event');
}

export async function* readPages(
  parts: AsyncIterable<string> | Iterable<string>,
): AsyncGenerator<RowPage, void> {
  const rows: Row[] = [];
  let chars = 0;
  for await (const row of readRows(parts)) {
    chars += row.text.length;
    if (rows.push(row) > PAGE_ROWS_MAX || chars > PAGE_CHARS_MAX)
      throw malformed('the file', 'has a page that is too long');
    if (row.proof === undefined) continue;
    const proof = guarded(() => readFields(row.proof, 'the proof'));
    if (proof['format'] !== EXPORT_FORMAT)
      throw malformed('the file', `is not of the format ${EXPORT_FORMAT}`);
    yield { rows: rows.splice(0), proof };
    chars = 0;
  }
  if (rows.length > 0) throw malformed('the file', 'is truncated: the proof is missing');
}
