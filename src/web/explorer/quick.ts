// The quick result: the node's answer, which stands in for the complete search until that finishes.
// The rows are verified, but the statistics are the node's word. Exports never use a quick result.
import { type ReadClient } from '../../client/client.ts';
import {
  type QuickStats,
  type QuickStatus,
  type SearchOptions,
  type SearchStatus,
} from '../../client/search/api.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { EMPTY_TALLY } from '../../core/search/notes/note.ts';
import { parseQuery, termsOf } from '../../core/search/parse.ts';
import { type StatsParameters } from '../../core/search/wire.ts';
import { type NodePage } from './comparison.ts';
import { BUCKETS_MAX, countTimes, mergeTimes, withinRange } from './histogram/buckets.ts';
import { isUnfiltered, searchOptionsOf, type ExplorerQuery } from './query.ts';
import { findRecent, type Recent } from './recent.ts';
import {
  LIMITS,
  NO_COUNTS,
  noLiveEvents,
  takePage,
  type Limits,
  type Meter,
  type Move,
  type Results,
} from './results.ts';
import { totalOf } from '../../core/search/verify/unsearched.ts';

/** Maximum number of rows that the node adds to a page whose bytes were spent on large events. */
const LARGE_ROWS_MAX = 3;

interface Control extends Pick<SearchOptions, 'signal'> {
  readonly onProgress?: (progress: Pick<SearchStatus, 'read' | 'total' | 'matches'>) => void;
}

export interface QuickRequest extends Pick<SearchOptions, 'from' | 'to' | 'sort' | 'order' | 'limit'> {
  readonly query: ExplorerQuery;
}

export interface QuickPage extends NodePage {
  readonly events: readonly Match[];
  readonly status: QuickStatus;
  readonly bytes: number;
}

export interface StatsRequest extends Pick<
  StatsParameters,
  'from' | 'to' | 'by' | 'top' | 'buckets' | 'fields'
> {
  readonly query: ExplorerQuery;
  /** If set, the node counts at most `eventsMax` events, back from the version `newest`. */
  readonly latest?: { readonly newest: number; readonly eventsMax: number } | undefined;
}

export interface Stats extends QuickStats {
  readonly recent?: Recent | undefined;
}

/**
 * The node's first page continues below the rows of `above`. `excess` is the bytes by which their
 * scan has passed its limit. Only large events pass it by much, and their page costs megabytes.
 */
export function firstRequest(
  query: ExplorerQuery,
  above: Results | undefined,
  excess: number,
  { first, page, eventBytes }: Limits,
): QuickRequest {
  if (query.sort) return { query, sort: 'time', order: query.sort, limit: page };
  const limit = excess > 2 * first * eventBytes ? Math.min(LARGE_ROWS_MAX, first) : first;
  return { query, limit, to: above && above.rowsFrom - 1 };
}

/** The count and the histogram up to the version where Live takes over. */
export function statsRequest(query: ExplorerQuery, { live, rows }: Results, limits: Limits): StatsRequest {
  const newest = Math.min(live.after, rows[0]?.version ?? Infinity);
  const latest = isUnfiltered(query) && !query.isWhole ? { newest, eventsMax: limits.recent } : undefined;
  return { query, to: live.after, buckets: BUCKETS_MAX, latest };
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
  { query, ...bounds }: QuickRequest,
  { signal }: Control,
  meter: Meter,
): Promise<QuickPage> {
  const stop = new AbortController();
  signal?.addEventListener('abort', () => stop.abort());
  const search = client.quickSearch(query.text, {
    ...searchOptionsOf(query),
    ...bounds,
    signal: stop.signal,
    // At its deadline, the node returns a short page. Its rows are shown at once.
    onProgress: ({ matches }) => {
      if (matches > 0 && (!query.sort || meter.bytes >= LIMITS.unaskedBytes)) stop.abort();
    },
  });
  const { events, isCut } = await takePage(search);
  const { status } = search;
  const isLast = !isCut && status.cursor === undefined;
  return { events, isLast, status, bytes: meter.bytes };
}

/** True if a page has few rows because they are large. */
export const isCutShort = ({ events, isLast, bytes }: QuickPage, limits: Limits): boolean =>
  !isLast && events.length < limits.first && bytes >= limits.unaskedBytes;

export async function readStats(
  client: ReadClient,
  { query, from, to, latest, ...wanted }: StatsRequest,
  { signal, onProgress }: Control = {},
): Promise<Stats> {
  const recent = latest && (await findRecent(client, query, latest.newest, latest.eventsMax, signal));
  const search = client.quickSearch(query.text, {
    ...searchOptionsOf(query),
    from: recent?.from ?? from,
    to,
    signal,
    onProgress: ({ counting, matches }) => counting && onProgress?.({ ...counting, matches }),
  });
  return { ...(await search.stats(wanted)), recent };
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
  { events, status }: QuickPage,
  above: Results | undefined,
  headTime: number,
): Results {
  const { searched, rules, hints, verdict, notes } = status;
  const to = above?.to ?? status.snapshotVersion;
  return {
    rows: [...(above?.rows ?? []), ...events],
    start: above?.start ?? 0,
    skipped: above?.skipped ?? 0,
    rowsFrom: query.sort ? 0 : searched.from,
    ...NO_COUNTS,
    from: 0,
    to,
    read: 0,
    bytes: 0,
    live: noLiveEvents(to),
    times: countTimes([]),
    tally: EMPTY_TALLY,
    rules,
    rulesChangedAt: undefined,
    scan: { next: { to }, read: 0, total: 0, isScopeEmpty: false, hints },
    isBehind: false,
    upTo: headTime,
    verdict,
    listing: 'quick',
    nodeNotes: notes,
  };
}

/** A quick result for display. Without the node's totals, the rows so far are a lower bound. */
export function withStats(query: ExplorerQuery, results: Results, stats: Stats | undefined): Results {
  const count = results.skipped + results.rows.length;
  if (!stats) return { ...results, count, times: countTimes([]) };
  const unknown = results.unknown + totalOf(stats.status.unsearched);
  return withNodeFigures(query, { ...results, count, unknown }, stats);
}

/** Replaces the count, the histogram and the notes with those of the node. */
export function withNodeFigures(query: ExplorerQuery, results: Results, stats: Stats): Results {
  const { count, histogram, status, recent } = stats;
  const { live } = results;
  return {
    ...results,
    count: Math.max(results.count, live.count + count),
    countedBy: 'node',
    times: histogram ? mergeTimes(live.times, withinRange(histogram, query)) : live.times,
    isChartedByNode: true,
    nodeNotes: status.notes,
    recent,
  };
}
