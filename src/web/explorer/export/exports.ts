// Builds the exports of a query. A failed check throws, so it yields no file. An incomplete result
// says so in its name and in its content.
import { QedError } from '../../../base/errors.ts';
import { UNCHECKED, type ClientVerdict } from '../../../verify/checks.ts';
import { type Client } from '../../../client/client.ts';
import { formatCsvRow } from '../../../base/csv.ts';
import { type LoggedEvent } from '../../../verify/logged-event.ts';
import { lacksLabels } from '../../../protocol/proofs/payloads.ts';
import { encodeBase64, encodeHex } from '../../../crypto/encoding.ts';
import { findOptionsOf, type ExplorerQuery } from '../query.ts';

export interface ExportColumn {
  readonly title: string;
  readonly valueOf: (event: LoggedEvent) => string | undefined;
}

export interface ExportJob {
  readonly client: Client;
  readonly query: ExplorerQuery;
  readonly columns: readonly ExportColumn[];
  readonly signal: AbortSignal;
  /** Receives the number of events so far. */
  readonly onProgress: (events: number) => void;
}

export interface ExportFile {
  readonly name: string;
  readonly parts: readonly string[];
  readonly events: number;
  readonly verdict: ClientVerdict;
}

export interface Report {
  readonly events: readonly LoggedEvent[];
  /** True if older matches were omitted. */
  readonly isTruncated: boolean;
  readonly verdict: ClientVerdict;
}

/** A file is held in memory until its verdict is known. */
const FILE_CHARS_MAX = 256 * 1024 * 1024;
export const REPORT_EVENTS_MAX = 1_000;

class Parts {
  readonly all: string[] = [];
  #chars = 0;

  add(text: string): void {
    this.all.push(text);
    this.#chars += text.length;
    if (this.#chars <= FILE_CHARS_MAX) return;
    throw new QedError('bad-request', 'the result is too large to export in a browser', {
      hint: 'Narrow the time range, or use qed export.',
    });
  }
}

function nameOf({ clauses, tenant }: ExplorerQuery, { status }: ClientVerdict, extension: string): string {
  const subject = ['events', tenant ?? [], ...clauses].flat().join('-');
  return `${status === 'verified' ? '' : 'INCOMPLETE-'}${subject.replace(/\W+/g, '-').slice(0, 80)}.${extension}`;
}

/** Why a verdict is incomplete. */
export function gapsOf({ checks }: ClientVerdict): string {
  const open = checks.filter(({ status }) => status !== 'verified');
  return open.map(({ name, message }) => `${name}: ${message}`).join('; ');
}

/** For spreadsheets. It has no proofs. */
export async function exportCsv({
  client,
  query,
  columns,
  signal,
  onProgress,
}: ExportJob): Promise<ExportFile> {
  const found = client.find(query.clauses, findOptionsOf(query));
  const rows = new Parts();
  for await (const event of found) {
    signal.throwIfAborted();
    const { version, time, writer, labels, payload, text, event: bytes, eventDigest } = event;
    rows.add(
      formatCsvRow([
        ...[version, new Date(time).toJSON(), ...columns.map(({ valueOf }) => valueOf(event)), writer],
        ...[lacksLabels(event) ? '(label names missing)' : labels && JSON.stringify(labels), payload, text],
        ...[text === undefined && bytes ? encodeBase64(bytes) : undefined, encodeHex(eventDigest)],
      ]),
    );
    onProgress(rows.all.length);
  }
  const { verdict } = found;
  const header = [
    ...['Version', 'Time (UTC)', ...columns.map(({ title }) => title), 'Writer'],
    ...['Labels', 'Payload status', 'Payload', 'Payload (base64)', 'Digest'],
  ];
  const warning = header.map((_, i) => (i === 0 ? `INCOMPLETE EXPORT. ${gapsOf(verdict)}` : undefined));
  const top = verdict.status === 'verified' ? [header] : [header, warning];
  return {
    name: nameOf(query, verdict, 'csv'),
    // Without a byte order mark, Excel does not read the file as UTF-8.
    parts: ['\uFEFF', ...top.map(formatCsvRow), ...rows.all],
    events: rows.all.length,
    verdict,
  };
}

/** The format of `qed export`. A verifier derives the verdict again from the proofs in it. */
export async function exportVerifiable({
  client,
  query,
  signal,
  onProgress,
}: ExportJob): Promise<ExportFile> {
  const { tenant, since: from, until: to } = findOptionsOf(query);
  const pages = new Parts();
  let [verdict, events] = [UNCHECKED, 0];
  function onVerdict(latest: ClientVerdict): void {
    verdict = latest;
    const { labelsMissing: _missing, ...byStatus } = { ...latest.payloads };
    events = Object.values(byStatus).reduce((sum, count) => sum + count, 0);
    onProgress(events);
  }
  for await (const page of client.export({ label: query.clauses, tenant, from, to, onVerdict })) {
    signal.throwIfAborted();
    pages.add(page);
  }
  return { name: nameOf(query, verdict, 'qed.ndjson'), parts: pages.all, events, verdict };
}

export async function loadReport({ client, query, signal, onProgress }: ExportJob): Promise<Report> {
  async function newest(limit: number): Promise<Omit<Report, 'isTruncated'>> {
    const found = client.find(query.clauses, { ...findOptionsOf(query), limit });
    const events: LoggedEvent[] = [];
    for await (const event of found) {
      signal.throwIfAborted();
      onProgress(events.push(event));
    }
    return { events, verdict: found.verdict };
  }
  const report = await newest(REPORT_EVENTS_MAX + 1);
  if (report.events.length <= REPORT_EVENTS_MAX) return { ...report, isTruncated: false };
  // The verdict states a range and payload counts, which must cover only the listed events.
  return { ...(await newest(REPORT_EVENTS_MAX)), isTruncated: true };
}
