// Builds the exports of a query. A failed check throws, so it yields no file. An incomplete result
// says so in its name and in its content.
import { QedError } from '../../../core/base/errors.ts';
import { hasPassed } from '../../../core/base/verdict.ts';
import { type ClientVerdict } from '../../../core/verify/checks.ts';
import { type ReadClient } from '../../../client/client.ts';
import { verifyFile } from '../../../client/verify-file.ts';
import { CSV_TIMES, formatCsvRow } from '../../../core/search/csv.ts';
import { parseQuery } from '../../../core/search/parse.ts';
import { labelClauses } from '../../../core/search/plan.ts';
import { isWholeDays, widenToDays } from '../../../core/search/time.ts';
import { lacksLabels } from '../../../core/protocol/proofs/payloads.ts';
import { encodeBase64, encodeHex } from '../../../core/crypto/encoding.ts';
import { readQuery } from '../query-text.ts';
import { searchOptionsOf, type ExplorerQuery } from '../query.ts';
import { type SearchOptions, type SearchStatus } from '../../../client/search/api.ts';
import { textOf, titleOf } from '../../../client/display/columns.ts';

export interface ExportRequest {
  readonly query: ExplorerQuery;
  /** The fields that the CSV file has as additional columns. */
  readonly columns: readonly string[];
  /** True if a verifiable file may cover the `widenedPeriod`. */
  readonly mayWiden?: boolean;
}

export type Control = Pick<SearchOptions, 'signal' | 'onProgress'>;

export interface ExportFile {
  /** The file's name, to which the download adds the tenant and the date. */
  readonly name: string;
  readonly parts: readonly string[];
  readonly status: SearchStatus;
  /** The number of events in the file, which can exceed the matches of `status`. */
  readonly count: number;
  /** True if the file covers the `widenedPeriod` of its query. */
  readonly isWidened?: boolean;
  /** True if the host failed to supply names. */
  readonly lacksNames?: boolean;
}

/** A file is held in memory until its verdict is known. */
const FILE_CHARS_MAX = 256 * 1024 * 1024;

/** File systems limit a name in bytes, and the tenant and the dates need room too. */
const SUBJECT_BYTES_MAX = 80;

export function checkSize(chars: number): void {
  if (chars <= FILE_CHARS_MAX) return;
  throw new QedError('bad-request', 'the result is too large to export in a browser', {
    hint: 'Narrow the time range, or use qed search.',
  });
}

class Parts {
  readonly all: string[] = [];
  #chars = 0;

  add(text: string): void {
    this.all.push(text);
    this.#chars += text.length;
    checkSize(this.#chars);
  }
}

function nameOf(
  { text, typedText = text, nameGap }: ExplorerQuery,
  { status }: ClientVerdict,
  extension: string,
): string {
  const subject = ['events', typedText || []].flat().join('-');
  const mark = hasPassed(status) && nameGap === undefined ? '' : 'INCOMPLETE-';
  const words = subject.replace(/[^\p{L}\p{M}\p{N}_]+/gu, '-');
  const { read } = new TextEncoder().encodeInto(words, new Uint8Array(SUBJECT_BYTES_MAX));
  return `${mark}${words.slice(0, read)}.${extension}`;
}

/** Why an export is incomplete. */
export function gapsOf({ nameGap }: ExplorerQuery, { checks }: ClientVerdict): string {
  const open = checks.filter(({ status }) => status !== 'verified');
  return open
    .map(({ name, message }) => `${name}: ${message}`)
    .concat(nameGap ?? [])
    .join('; ');
}

/** Exports a CSV file for spreadsheets, without proofs. */
export async function exportCsv(
  client: ReadClient,
  { query, columns }: ExportRequest,
  control: Control = {},
): Promise<ExportFile> {
  const search = client.search(query.text, { ...searchOptionsOf(query), ...control });
  const rows = new Parts();
  for await (const event of search) {
    const {
      version,
      time,
      eventTime,
      writer,
      labels,
      payloadStatus,
      text,
      payload: bytes,
      eventDigest,
    } = event;
    rows.add(
      formatCsvRow([
        ...[version, new Date(eventTime).toJSON(), new Date(time).toJSON()],
        ...[...columns.map((column) => textOf(event, column)), writer],
        ...[
          lacksLabels(event) ? '(label names missing)' : labels && JSON.stringify(labels),
          payloadStatus,
          text,
        ],
        ...[text === undefined && bytes ? encodeBase64(bytes) : undefined, encodeHex(eventDigest)],
      ]),
    );
  }
  control.signal?.throwIfAborted();
  const header = [
    ...['Version', CSV_TIMES.event, CSV_TIMES.log, ...columns.map(titleOf), 'Writer'],
    ...['Labels', 'Payload status', 'Payload', 'Payload (base64)', 'Digest'],
  ];
  return csvFile(query, search.status, header, rows.all);
}

export function csvFile(
  query: ExplorerQuery,
  status: SearchStatus,
  header: readonly string[],
  lines: readonly string[],
): ExportFile {
  const { verdict } = status;
  const mark = query.nameGap === undefined ? verdict.status : 'incomplete';
  const warning = header.map((_, i) =>
    i === 0 ? `${mark.toUpperCase()} EXPORT. ${gapsOf(query, verdict)}` : undefined,
  );
  const top = mark === 'verified' ? [header] : [header, warning];
  return {
    name: nameOf(query, verdict, 'csv'),
    // Without a byte order mark, Excel does not read the file as UTF-8.
    parts: ['\uFEFF', ...top.map(formatCsvRow), ...lines],
    status,
    count: lines.length,
  };
}

/**
 * The whole UTC days around a query's period, because the log indexes only those. Undefined if
 * there is nothing to widen, or if the query rules out a proof of completeness anyway.
 */
export function widenedPeriod({
  text,
  time,
  since,
  until,
}: ExplorerQuery): { readonly since: number; readonly until: number } | undefined {
  if (time === 'log' || since === undefined || until === undefined) return undefined;
  if (isWholeDays({ bounds: { since, until }, time }) || readQuery(text).problem) return undefined;
  return labelClauses(parseQuery(text)) && widenToDays(since, until);
}

/**
 * Exports in the format of `qed search --save`. A verifier derives the verdict from the file's
 * proofs.
 */
export async function exportVerifiable(
  client: ReadClient,
  { query, mayWiden }: ExportRequest,
  control: Control = {},
): Promise<ExportFile> {
  const period = mayWiden ? widenedPeriod(query) : undefined;
  if (period) {
    const file = await saveSearch(client, { ...query, ...period }, control);
    // Only a proof of completeness justifies handing over events that were not asked for.
    if (file.status.saved === 'completeness') return { ...file, isWidened: true };
  }
  return saveSearch(client, query, control);
}

async function saveSearch(client: ReadClient, query: ExplorerQuery, control: Control): Promise<ExportFile> {
  const search = client.search(query.text, { ...searchOptionsOf(query), ...control });
  const pages = new Parts();
  for await (const page of search.save()) pages.add(page);
  control.signal?.throwIfAborted();
  const { status } = search;
  const count = await countSaved(client, pages.all, status);
  return { name: nameOf(query, status.verdict, 'qed.ndjson'), parts: pages.all, status, count };
}

/**
 * The number of events that a verifier finds in a file. A proof of completeness also has the events
 * that may match but have no payload, and those that were logged during the export.
 */
async function countSaved(
  { trust }: ReadClient,
  parts: readonly string[],
  { saved, verdict, matches }: SearchStatus,
): Promise<number> {
  if (saved !== 'completeness' || !trust || !hasPassed(verdict.status)) return matches;
  const { content } = await verifyFile(parts, { allowIncomplete: true }, trust);
  return 'eventCount' in content ? content.eventCount : matches;
}
