// The quick result: the node's answer, which stands in for the complete search until that finishes.
// The rows are verified, but the statistics are the node's word. Exports never use a quick result.
import { type ReadClient } from '../../client/client.ts';
import { type QuickStats, type QuickStatus, type SearchOptions } from '../../client/search/api.ts';
import { type Match } from '../../search/verify/match.ts';
import { EMPTY_TALLY } from '../../search/notes/note.ts';
import { parseQuery, termsOf } from '../../search/parse.ts';
import { type StatsParameters } from '../../search/wire.ts';
import { type NodePage } from './comparison.ts';
import { countTimes, mergeTimes, withinRange } from './histogram/buckets.ts';
import { searchOptionsOf, type ExplorerQuery } from './query.ts';
import { NO_COUNTS, takePage, type Limits, type Move, type Results } from './results.ts';
import { totalOf } from '../../search/verify/unsearched.ts';

type Control = Pick<SearchOptions, 'signal'>;

export interface QuickRequest extends Pick<SearchOptions, 'from' | 'to' | 'sort' | 'order' | 'limit'> {
  readonly query: ExplorerQuery;
}

export interface QuickPage extends NodePage {
  readonly events: readonly Match[];
  readonly status: QuickStatus;
}

export interface StatsRequest extends Pick<StatsParameters, 'to' | 'by' | 'top' | 'buckets' | 'fields'> {
  readonly query: ExplorerQuery;
}

export const firstRequest = (query: ExplorerQuery, { first, page }: Limits): QuickRequest =>
  query.sort ? { query, sort: 'time', order: query.sort, limit: page } : { query, limit: first };

export function moveRequest(
  query: ExplorerQuery,
  { rows, rowsFrom, to }: Results,
  move: Move,
  { page: limit }: Limits,
): QuickRequest {
  return move === 'older'
    ? { query, to: rowsFrom - 1, limit }
    : { query, from: rows[0]!.version + 1, to, order: 'asc', limit };
}

/** Throws `search-unsupported` if only the complete search can answer. */
export async function readQuick(
  client: ReadClient,
  { query, ...bounds }: QuickRequest,
  { signal }: Control = {},
): Promise<QuickPage> {
  const stop = new AbortController();
  signal?.addEventListener('abort', () => stop.abort());
  const search = client.quickSearch(query.text, {
    ...searchOptionsOf(query),
    ...bounds,
    signal: stop.signal,
    // At its deadline, the node returns a short page. Its rows are shown at once.
    onProgress: ({ matches }) => (matches > 0 && !query.sort ? stop.abort() : undefined),
  });
  const { events, isCut } = await takePage(search);
  const { status } = search;
  return { events, isLast: !isCut && status.cursor === undefined, status };
}

export function readStats(
  client: ReadClient,
  { query, to, ...wanted }: StatsRequest,
  { signal }: Control = {},
): Promise<QuickStats> {
  return client.quickSearch(query.text, { ...searchOptionsOf(query), to, signal }).stats(wanted);
}

/**
 * True if the node's first page is worth showing. An empty page is not, if the node could not tell
 * whether anything matches: no event confirms the tenant key, or the query needs no payloads and
 * the scope lacks some, as a log of digests does.
 */
export function isUseful({ text }: ExplorerQuery, { events, status }: QuickPage): boolean {
  if (events.length > 0) return true;
  if (status.verdict.checks.some(({ code }) => code === 'tenant-unproven')) return false;
  return totalOf(status.unsearched) === 0 || termsOf(parseQuery(text)).some(({ type }) => type !== 'label');
}

/** The first page as a window over the whole scope. Its totals count only what `live` steps add. */
export function quickResults(query: ExplorerQuery, { events, status }: QuickPage, headTime: number): Results {
  const { searched, rules, hints, verdict, notes, snapshotVersion: to } = status;
  return {
    ...{ rows: events, start: 0, skipped: 0, rowsFrom: query.sort ? 0 : searched.from },
    ...{ ...NO_COUNTS, from: 0, to, read: 0, times: countTimes([]), tally: EMPTY_TALLY },
    rules,
    rulesChangedAt: undefined,
    scan: { next: { to }, read: 0, total: 0, isScopeEmpty: false, hints },
    isBehind: false,
    upTo: headTime,
    verdict,
    quick: { isCounted: false, notes },
  };
}

/** Adds the node's totals for display. Without them, the rows so far are a lower bound. */
export function withStats(query: ExplorerQuery, results: Results, stats: QuickStats | undefined): Results {
  if (!stats) return { ...results, count: results.skipped + results.rows.length, times: countTimes([]) };
  const { count, histogram, status } = stats;
  return {
    ...results,
    count: results.count + count,
    unknown: results.unknown + totalOf(status.unsearched),
    times: histogram ? mergeTimes(results.times, withinRange(histogram, query)) : results.times,
    quick: { isCounted: true, notes: status.notes },
  };
}
