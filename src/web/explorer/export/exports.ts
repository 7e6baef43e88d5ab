// Builds the exports of a query. A failed check throws, so it yields no file. An incomplete result
// says so in its name and in its content.
import { QedError } from '../../../base/errors.ts';
import { hasPassed } from '../../../base/verdict.ts';
import { type ClientVerdict } from '../../../verify/checks.ts';
import { type ReadClient } from '../../../client/client.ts';
import { CSV_TIMES, formatCsvRow } from '../../../search/csv.ts';
import { lacksLabels } from '../../../protocol/proofs/payloads.ts';
import { encodeBase64, encodeHex } from '../../../crypto/encoding.ts';
import { searchOptionsOf, type ExplorerQuery } from '../query.ts';
import { type SearchOptions, type SearchStatus } from '../../../client/search/api.ts';
import { textOf, titleOf } from '../../../client/display/columns.ts';

export interface ExportRequest {
  readonly query: ExplorerQuery;
  /** Added to the CSV file. */
  readonly columns: readonly string[];
}

type Control = Pick<SearchOptions, 'signal' | 'onProgress'>;

export interface ExportFile {
  readonly name: string;
  readonly parts: readonly string[];
  readonly status: SearchStatus;
}

/** A file is held in memory until its verdict is known. */
const FILE_CHARS_MAX = 256 * 1024 * 1024;

class Parts {
  readonly all: string[] = [];
  #chars = 0;

  add(text: string): void {
    this.all.push(text);
    this.#chars += text.length;
    if (this.#chars <= FILE_CHARS_MAX) return;
    throw new QedError('bad-request', 'the result is too large to export in a browser', {
      hint: 'Narrow the time range, or use qed search.',
    });
  }
}

function nameOf(
  { text, tenant, viewerScope }: ExplorerQuery,
  { status }: ClientVerdict,
  extension: string,
): string {
  const subject = ['events', viewerScope ? [] : (tenant ?? []), text || []].flat().join('-');
  return `${hasPassed(status) ? '' : 'INCOMPLETE-'}${subject.replace(/\W+/g, '-').slice(0, 80)}.${extension}`;
}

/** Why a verdict is incomplete. */
export function gapsOf({ checks }: ClientVerdict): string {
  const open = checks.filter(({ status }) => status !== 'verified');
  return open.map(({ name, message }) => `${name}: ${message}`).join('; ');
}

/** For spreadsheets. It has no proofs. */
export async function exportCsv(
  client: ReadClient,
  { query, columns: chosen }: ExportRequest,
  control: Control = {},
): Promise<ExportFile> {
  const search = client.search(query.text, { ...searchOptionsOf(query), ...control });
  // A viewer cannot choose columns, and a failed attempt must not read like a success.
  const isStandardTrail = query.viewerScope !== undefined && chosen.includes('action');
  const columns = isStandardTrail ? [...new Set([...chosen, 'outcome'])] : chosen;
  const rows = new Parts();
  for await (const event of search) {
    const { version, time, eventTime, writer, labels, payload, text, event: bytes, eventDigest } = event;
    rows.add(
      formatCsvRow([
        ...[version, new Date(eventTime).toJSON(), new Date(time).toJSON()],
        ...[...columns.map((column) => textOf(event, column)), writer],
        ...[lacksLabels(event) ? '(label names missing)' : labels && JSON.stringify(labels), payload, text],
        ...[text === undefined && bytes ? encodeBase64(bytes) : undefined, encodeHex(eventDigest)],
      ]),
    );
  }
  control.signal?.throwIfAborted();
  const { verdict } = search.status;
  const header = [
    ...['Version', CSV_TIMES.event, CSV_TIMES.log, ...columns.map(titleOf), 'Writer'],
    ...['Labels', 'Payload status', 'Payload', 'Payload (base64)', 'Digest'],
  ];
  const mark = verdict.status.toUpperCase();
  const warning = header.map((_, i) => (i === 0 ? `${mark} EXPORT. ${gapsOf(verdict)}` : undefined));
  const top = verdict.status === 'verified' ? [header] : [header, warning];
  return {
    name: nameOf(query, verdict, 'csv'),
    // Without a byte order mark, Excel does not read the file as UTF-8.
    parts: ['\uFEFF', ...top.map(formatCsvRow), ...rows.all],
    status: search.status,
  };
}

/** The format of `qed search --save`. A verifier derives the verdict from the proofs in it. */
export async function exportVerifiable(
  client: ReadClient,
  { query }: ExportRequest,
  control: Control = {},
): Promise<ExportFile> {
  const search = client.search(query.text, { ...searchOptionsOf(query), ...control });
  const pages = new Parts();
  for await (const page of search.save()) pages.add(page);
  control.signal?.throwIfAborted();
  const { status } = search;
  return { name: nameOf(query, status.verdict, 'qed.ndjson'), parts: pages.all, status };
}
