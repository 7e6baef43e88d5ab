// Exports a range of the log, or the events of a tenant or label: as a saved proof, or as CSV.
import { QedError } from '../base/errors.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { formatPayload } from '../protocol/proofs/listed-entry.ts';
import { asLogged, type LoggedEvent } from '../verify/logged-event.ts';
import { formatCsvRow } from '../base/csv.ts';
import { listPages, type ListOptions } from './list.ts';
import { isSelective, reportedPages } from './query-stream.ts';
import { proofLines } from './save.ts';
import { type Session } from './session.ts';

export interface ExportOptions extends Omit<ListOptions, 'detail'> {
  /** Default: `ndjson`. CSV carries no proof. */
  readonly format?: 'ndjson' | 'csv' | undefined;
  /** Default: `asc`. `desc` requires a tenant or label. */
  readonly order?: 'asc' | 'desc' | undefined;
}

export const CSV_COLUMNS =
  'version,time,kind,writer,tenant,labels,payload,erasedBy,event,eventBase64,eventDigest';

export async function* exportEvents(
  session: Session,
  { format = 'ndjson', ...options }: ExportOptions,
): AsyncGenerator<string, void> {
  const pages = isSelective(session, options)
    ? reportedPages(session, options)
    : rangePages(session, options);
  if (format === 'ndjson') return yield* proofLines(session, pages);
  let header = `${CSV_COLUMNS}\r\n`;
  for await (const { events } of pages) {
    const text = header + events.map((one) => formatCsvRow(csvCells(asLogged(one, false)))).join('');
    if (text !== '') yield text;
    header = '';
  }
}

async function* rangePages(session: Session, options: ExportOptions) {
  if (options.order === 'desc')
    throw new QedError('bad-request', 'a descending export requires a tenant or label');
  const { from, to } = yield* listPages(session, options);
  if (from > to)
    throw new QedError('version-unknown', 'there is nothing to export: the range has no entries');
}

export function csvCells(logged: LoggedEvent): readonly (string | number | undefined)[] {
  const { version, time, kind, writer, tenant, labels, payload, erasure, event, eventDigest } = logged;
  const content = event && formatPayload(event);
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
  ];
}
