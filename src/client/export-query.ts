// Exports the events of a tenant or label query. Each page of rows ends with its chain response,
// in which versions replace the events that are rows. The verifier runs the query again.
// Responses that yield no rows yet are carried by the next page, as `earlier`.
import { QedError } from '../base/errors.ts';
import { formatChain, type ChainJson } from '../protocol/proofs/chain-proof.ts';
import { PAGE_EVENTS_MAX } from '../protocol/proofs/chain-query.ts';
import { formatListedEntry } from '../protocol/proofs/listed-entry.ts';
import { countPayloads, type VerifiedEvent } from '../protocol/proofs/payloads.ts';
import { guarded, malformed, readFields, readList } from '../protocol/proofs/proof.ts';
import { type Primitives, type Trust } from '../protocol/proofs/verify.ts';
import { ErasureSnapshots } from './erasure-snapshots.ts';
import {
  checkCanonical,
  CSV_HEADER,
  EXPORT_FORMAT,
  formatPage,
  PAGE_CHARS_MAX,
  type ExportOptions,
  type RowPage,
} from './export-rows.ts';
import { createPageReporter, selectedPages } from './query-stream.ts';
import { verifyQuorumProof } from './quorum-proof.ts';
import { formatBundle, type BundleQuery } from './saved-fields.ts';
import { formatQuery, openSavedQuery, readPage } from './saved-label.ts';
import { type Session } from './session.ts';

export const QUERY_KIND = 'query';
/** Keeps rows short for other programs. */
const EARLIER_CHARS_MAX = 512 * 1024;
/** Unreachable within that size, because a response has more than 256 characters. */
const EARLIER_MAX = 2_048;

interface SavedResponse {
  readonly response: ChainJson;
  readonly extension: unknown;
}

export async function* exportQuery(
  session: Session,
  { format = 'ndjson', ...selection }: ExportOptions,
): AsyncGenerator<string, void> {
  const options = { ...selection, detail: 'payloads' } as const;
  const report = createPageReporter(session, options);
  let snapshots: ErasureSnapshots | undefined;
  let [start, chars] = [{}, 0];
  const waiting: SavedResponse[] = [];
  for await (const page of selectedPages(session, options)) {
    const { query, signed } = page.source();
    if (!snapshots) {
      start = await formatBundle(session, QUERY_KIND, { request: formatQuery(query) }, page.pinned);
      if (format === 'csv') yield CSV_HEADER;
      snapshots = new ErasureSnapshots(signed.signedSnapshot.snapshot);
    }
    waiting.push({ response: formatChain(signed), extension: await snapshots.prove(session, signed.proof) });
    report(page);
    if (page.events.length === 0 && page.run.next) {
      chars += JSON.stringify(waiting.at(-1)).length;
      if (chars <= EARLIER_CHARS_MAX) continue;
    }
    const earlier = withoutRows(waiting.splice(0), page.events);
    const last = earlier.pop();
    const text = formatPage(format, page.events, { ...start, format: EXPORT_FORMAT, ...last, earlier });
    if (text.length > PAGE_CHARS_MAX)
      throw new QedError('bad-request', 'cannot export so many alternatives with such large events', {
        hint: 'Export fewer labels at a time.',
      });
    yield text;
    [start, chars] = [{}, 0];
  }
}

/** Two chains can show one event differently, if it was erased between their responses. */
function withoutRows(responses: readonly SavedResponse[], rows: readonly VerifiedEvent[]): object[] {
  const texts = new Map(rows.map((row) => [row.version, JSON.stringify(formatListedEntry(row))]));
  return responses.map(({ response, extension }) => {
    const events = response.events.map((event) =>
      texts.get(event.version) === JSON.stringify(event) ? event.version : event,
    );
    return { response: { ...response, events }, extension };
  });
}

export async function openQueryExport(
  first: RowPage,
  pages: AsyncIterable<RowPage>,
  trust: Trust,
  primitives: Primitives,
  expected: BundleQuery,
) {
  const { accept, finish } = openSavedQuery(
    first.proof,
    restoreResponses(first)[0]!,
    expected,
    trust,
    primitives,
  );
  let [events, payloads] = [0, countPayloads()];
  for await (const page of pages) {
    const matches = restoreResponses(page).flatMap(accept);
    checkCanonical(page.rows, matches, page.proof);
    events += matches.length;
    payloads = countPayloads(matches, payloads);
  }
  const { query, tenant, bounds, statement, count: _count, ...verified } = finish();
  // A count has no rows, so it would look like a query without matches.
  if (bounds.limit !== Infinity) throw malformed('the export', 'limits the number of its rows');
  const { quorum } = first.proof;
  const cosigned =
    quorum === undefined ? {} : verifyQuorumProof(quorum, verified.snapshot, trust, primitives);
  return { ...verified, ...cosigned, events, payloads, selection: { query, tenant, bounds, statement } };
}

function restoreResponses({ rows, proof }: RowPage) {
  const entries = new Map(rows.map(({ entry }) => [entry?.version, entry]));
  function restore(json: unknown) {
    const saved = readFields(json, 'a page');
    const response = readFields(saved['response'], 'response');
    const events = readList(response['events'], 'events', PAGE_EVENTS_MAX).map((event) => {
      if (typeof event !== 'number') return event;
      const entry = entries.get(event);
      if (!entry) throw malformed('the file', `has no row for version ${event}`);
      return formatListedEntry(entry);
    });
    return readPage({ response: { ...response, events }, extension: saved['extension'] });
  }
  return guarded(() => [...readList(proof['earlier'], 'earlier', EARLIER_MAX), proof].map(restore));
}
