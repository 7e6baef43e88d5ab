// The quick result: the node's answer, which stands in for the complete search until that finishes.
// The rows are verified, but the statistics are the node's word. Exports never use a quick result.
import { type ReadClient } from '../../client/client.ts';
import {
  type QuickStats,
  type QuickStatus,
  type SearchOptions,
  type SearchStatus,
} from '../../client/search/api.ts';
import { type Match } from '../../search/verify/match.ts';
import { EMPTY_TALLY } from '../../search/notes/note.ts';
import { parseQuery, termsOf } from '../../search/parse.ts';
import { type StatsParameters } from '../../search/wire.ts';
import { type NodePage } from './comparison.ts';
import { countTimes, mergeTimes, withinRange } from './histogram/buckets.ts';
import { isUnfiltered, searchOptionsOf, type ExplorerQuery } from './query.ts';
import { findRecent, type Recent } from './recent.ts';
import { NO_COUNTS, takePage, type Limits, type Move, type Results } from './results.ts';
import { totalOf } from '../../search/verify/unsearched.ts';

interface Control extends Pick<SearchOptions, 'signal'> {
  readonly onProgress?: (progress: Pick<SearchStatus, 'read' | 'total' | 'matches'>) => void;
}

export interface QuickRequest extends Pick<SearchOptions, 'from' | 'to' | 'sort' | 'order' | 'limit'> {
  readonly query: ExplorerQuery;
  /** If set, the job also finds the range of the latest events, with at most this many. */
  readonly recentMax?: number;
}

export interface QuickPage extends NodePage {
  readonly events: readonly Match[];
  readonly status: QuickStatus;
  readonly recent?: Recent | undefined;
}

export interface StatsRequest extends Pick<
  StatsParameters,
  'from' | 'to' | 'by' | 'top' | 'buckets' | 'fields'
> {
  readonly query: ExplorerQuery;
}

export function firstRequest(query: ExplorerQuery, { first, page, recent }: Limits): QuickRequest {
  if (query.sort) return { query, sort: 'time', order: query.sort, limit: page };
  return { query, limit: first, ...(isUnfiltered(query) && !query.isWhole && { recentMax: recent }) };
}

export function moveRequest(
  query: ExplorerQuery,
  { rows, rowsFrom, from, to }: Results,
  move: Move,
  { page: limit }: Limits,
): QuickRequest {
  return move === 'older'
    ? { query, from, to: rowsFrom - 1, limit }
    : { query, from: rows[0]!.version + 1, to, order: 'asc', limit };
}

/** Throws `search-unsupported` if only the complete search can answer. */
export async function readQuick(
  client: ReadClient,
  { query, recentMax, ...bounds }: QuickRequest,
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
  const isLast = !isCut && status.cursor === undefined;
  if (isLast || recentMax === undefined) return { events, isLast, status };
  const rows = events.map(({ version }) => version);
  return { events, isLast, status, recent: await findRecent(client, query, rows, recentMax, signal) };
}

export function readStats(
  client: ReadClient,
  { query, from, to, ...wanted }: StatsRequest,
  { signal, onProgress }: Control = {},
): Promise<QuickStats> {
  const search = client.quickSearch(query.text, {
    ...searchOptionsOf(query),
    from,
    to,
    signal,
    onProgress: ({ counting, matches }) => counting && onProgress?.({ ...counting, matches }),
  });
  return search.stats(wanted);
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

/** The first page as a window over the whole range. Its totals count only what `live` steps add. */
export function quickResults(
  query: ExplorerQuery,
  { events, status, recent }: QuickPage,
  headTime: number,
): Results {
  const { searched, rules, hints, verdict, notes, snapshotVersion: to } = status;
  return {
    rows: events,
    start: 0,
    skipped: 0,
    rowsFrom: query.sort ? 0 : searched.from,
    ...NO_COUNTS,
    from: recent?.from ?? 0,
    to,
    read: 0,
    times: countTimes([]),
    tally: EMPTY_TALLY,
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
