// Exports a range of the log as NDJSON or CSV, one row per event. The last row of each page carries
// the page's proof, so the file can be verified offline, in constant memory, with the log's vkey.
import {
  LIST_HASHES_MAX,
  accountList,
  type ListProof,
  type ListQuery,
} from '../protocol/proofs/list-proof.ts';
import {
  formatSignedSnapshot,
  guarded,
  malformed,
  readDigests,
  readNumber,
  readSignedSnapshot,
  type SignedSnapshot,
  readText,
} from '../protocol/proofs/proof.ts';
import { checkSignedSnapshot, PORTABLE, type Primitives, type Trust } from '../protocol/proofs/verify.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { formatVkey } from '../crypto/vkey.ts';
import { QedError } from '../base/errors.ts';
import { listPages } from './list.ts';
import { type Session } from './session.ts';
import { countPayloads, formatErasures, readErasures } from '../protocol/proofs/payloads.ts';
import { requireComplete } from '../verify/checks.ts';
import { ErasureSnapshots } from './erasure-snapshots.ts';
import {
  CSV_HEADER,
  EXPORT_FORMAT,
  checkCanonical,
  formatPage,
  readPages,
  type ExportFormat,
  type ExportOptions,
  type RowPage,
  type VerifiedExport,
} from './export-rows.ts';
import { clockOf, type ClockOptions } from '../verify/logged-event.ts';
import { type Fields } from '../base/json.ts';
import { openQueryExport, QUERY_KIND } from './export-query.ts';
import { fileChecks } from './file-checks.ts';
import { type BundleQuery } from './saved-fields.ts';
import { isSameState } from './verified-head.ts';

export { type VerifiedExport, type ExportFormat, type ExportOptions };

interface PageProof extends Omit<ListProof, 'entries'> {
  /** Informational only. */
  readonly vkey: string | null;
  /** The range of the whole file. */
  readonly from: number;
  readonly to: number;
  readonly extension: unknown;
  readonly signedSnapshot: SignedSnapshot;
}

/** Yields at least one event, or throws because there is nothing to export. */
export async function* exportRange(
  session: Session,
  { format = 'ndjson', order, ...range }: ExportOptions,
): AsyncGenerator<string, void> {
  if (order === 'desc') throw new QedError('bad-request', 'a descending export requires a tenant or label');
  let snapshots: ErasureSnapshots | undefined;
  for await (const { events, proof, signedSnapshot, first, last } of listPages(session, {
    ...range,
    detail: 'payloads',
  })) {
    if (!snapshots && format === 'csv') yield CSV_HEADER;
    snapshots ??= new ErasureSnapshots(signedSnapshot.snapshot);
    const vkey = session.trust ? formatVkey(session.trust.log) : null;
    const extension = await snapshots.prove(session, proof);
    yield formatPage(
      format,
      events,
      formatPageProof({ ...proof, vkey, from: first, to: last, extension, signedSnapshot }),
    );
  }
  if (!snapshots)
    throw new QedError('version-unknown', 'there is nothing to export: the range has no entries');
}

function formatPageProof(proof: PageProof): object {
  return {
    format: EXPORT_FORMAT,
    vkey: proof.vkey,
    from: proof.from,
    to: proof.to,
    history: proof.history.map(encodeHex),
    erasures: formatErasures(proof.erasures),
    extension: proof.extension,
    signedSnapshot: formatSignedSnapshot(proof.signedSnapshot),
  };
}

type Parts = AsyncIterable<string> | Iterable<string>;

/**
 * Throws unless an export contains every event in its range, unmodified, and accounts for every
 * payload. `parts` are chunks of its text. The export of a query needs its `tenant` or `label`.
 */
export async function verifyExport(
  parts: Parts,
  trust: Trust,
  primitives = PORTABLE,
  expected: BundleQuery = {},
): Promise<VerifiedExport> {
  const opened = await openExport(parts, trust, primitives, expected);
  const { selection } = opened;
  // The caller could mistake the file for all events of its range.
  if (
    selection &&
    expected.label === undefined &&
    (expected.tenant === undefined || selection.query.length > 0)
  )
    throw new QedError('query-mismatch', 'the file has only the events of a query', {
      hint: 'Specify its tenant and label.',
    });
  requireComplete({ trust }, fileChecks({ kind: 'export', ...opened }, expected));
  return opened;
}

/** Like `verifyExport`, but only counts withheld payloads. */
export async function openExport(
  parts: Parts,
  trust: Trust,
  primitives: Primitives,
  expected: BundleQuery,
): Promise<VerifiedExport> {
  const rest = readPages(parts);
  try {
    const { done, value: first } = await rest.next();
    if (done === true) throw malformed('the file', 'is empty');
    const pages = prepend(first, rest);
    return await (first.proof['kind'] === QUERY_KIND
      ? openQueryExport(first, pages, trust, primitives, expected)
      : openRange(pages, trust, primitives, expected));
  } finally {
    await rest.return();
  }
}

async function* prepend(first: RowPage, rest: AsyncIterable<RowPage>): AsyncGenerator<RowPage, void> {
  yield first;
  yield* rest;
}

async function openRange(
  pages: AsyncIterable<RowPage>,
  trust: Trust,
  primitives: Primitives,
  clock: ClockOptions,
): Promise<VerifiedExport> {
  let file: VerifiedExport | undefined;
  let snapshots: ErasureSnapshots | undefined;
  for await (const { rows, proof: json } of pages) {
    const proof = guarded(() => readPageProof(json));
    const listed = rows.flatMap(({ entry }) => entry ?? []);
    if (listed.length < rows.length) throw malformed('the file', 'has a row without a version');
    const { from, to } = proof;
    const verified = checkSignedSnapshot(proof.signedSnapshot, trust, primitives);
    file ??= { ...verified, from, to, events: 0, payloads: countPayloads() };
    if (from !== file.from || to !== file.to || !isSameState(verified.snapshot, file.snapshot))
      throw new QedError('query-mismatch', 'the pages of the file belong to different exports');
    (snapshots ??= new ErasureSnapshots(file.snapshot)).verify(proof, proof.extension, trust, primitives);
    const query: ListQuery = { from: from + file.events, limit: rows.length, ...clockOf(clock) };
    const { entries } = accountList({ ...proof, entries: listed }, query, verified.snapshot, primitives.hash);
    checkCanonical(rows, entries, formatPageProof(proof));
    file = { ...file, events: file.events + entries.length, payloads: countPayloads(entries, file.payloads) };
  }
  if (!file || file.from + file.events - 1 !== file.to)
    throw malformed('the file', 'does not end at its declared version');
  return file;
}

function readPageProof(fields: Fields): PageProof {
  return {
    vkey: fields['vkey'] === null ? null : readText(fields['vkey'], 'vkey'),
    from: readNumber(fields['from'], 'from'),
    to: readNumber(fields['to'], 'to'),
    history: readDigests(fields['history'], 'history', LIST_HASHES_MAX),
    erasures: readErasures(fields['erasures']),
    extension: fields['extension'],
    signedSnapshot: readSignedSnapshot(fields['signedSnapshot'], 'signedSnapshot'),
  };
}
