// A search in progress: the totals of the versions searched so far, and a bounded window of rows
// without gaps. Each step is a `client.search` call, which proves all matches of its versions.
// Sorted by time, the rows are instead the first page of all matches so far, and have no window.
import { type ReadClient } from '../../client/client.ts';
import { isUndated } from '../../client/display/undated.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { Histogram } from '../../search/folds.ts';
import {
  type SearchOptions,
  type SearchStatus,
  type TimeCounts,
  type Search,
} from '../../client/search/api.ts';
import { type Match } from '../../search/verify/match.ts';
import { mergeTallies, type Note, type Tally } from '../../search/notes/note.ts';
import { TopByTime } from '../../search/time-order.ts';
import { isCharted } from '../../search/time.ts';
import { type ClientVerdict } from '../../verify/checks.ts';
import { BUCKETS_MAX, countTimes, mergeTimes } from './histogram/buckets.ts';
import { type ProvenCount } from './comparison.ts';
import { hasRange, searchOptionsOf, type ExplorerQuery } from './query.ts';
import { type Recent } from './recent.ts';

export const LIMITS = {
  /** Number of events that one step of a scan reads. The page is updated after each step. */
  step: 10_000,
  /** Maximum number of events that a complete search reads without being asked to. */
  unasked: 50_000,
  /** Maximum number of events that a view without filters covers, until the reader widens it. */
  recent: 100_000,
  /** Number of rows in the node's first page, which is short so that it arrives soon. */
  first: 100,
  page: 500,
  pageBytes: 8 * 2 ** 20,
  rows: 10_000,
  bytes: 64 * 2 ** 20,
};

export type Limits = typeof LIMITS;

/** Moves the window of rows. */
export type Move = 'older' | 'newer';

/** `scan` and `live` search further versions. */
export type Step = 'scan' | 'live' | Move;

export type Versions = SearchStatus['searched'];

/** A note of the quick or the complete search. */
export interface ShownNote extends Pick<Note, 'message' | 'time'> {
  readonly kind: string;
  readonly query?: string | null | undefined;
}

export interface Results extends ProvenCount {
  /** The window of matches: newest first, unless they are sorted by time. */
  readonly rows: readonly Match[];
  /** The position of `rows[0]` relative to the first row of the first page. */
  readonly start: number;
  /** The number of newer matches that were evicted. */
  readonly skipped: number;
  /**
   * The version down to which the rows are listed: every match below the window has a lower
   * version.
   */
  readonly rowsFrom: number;
  /** The versions that the totals cover. */
  readonly from: number;
  readonly to: number;
  readonly placedAtLogTime: number;
  /** The number of matches in `times` that state no time. The node's answer does not count them. */
  readonly undated: number;
  readonly times: TimeCounts;
  readonly tally: Tally;
  readonly rules: SearchStatus['rules'];
  /** The number of events that the scan has read. */
  readonly read: number;
  /** The status of the scan's latest step. Totals are lower bounds while it has a `next`. */
  readonly scan: Pick<SearchStatus, 'next' | 'read' | 'total' | 'isScopeEmpty' | 'hints'>;
  /** True if the last `live` step did not reach the end of the log. */
  readonly isBehind: boolean;
  /**
   * The time that the results are current to: every event logged before it has a version up to
   * `to`.
   */
  readonly upTo: number;
  /**
   * The verdict of the first step that was not verified, or else of the latest that proves the
   * least.
   */
  readonly verdict: ClientVerdict;
  /** Set if the results cover only the latest events of the scope. */
  readonly recent?: Recent | undefined;
  /** Set if this is the node's answer: the rows may have gaps, and the totals are not proven. */
  readonly quick?: {
    /** False while the count includes only the rows loaded so far. */
    readonly isCounted: boolean;
    readonly notes: readonly ShownNote[];
  };
}

interface Top {
  readonly order: 'asc' | 'desc';
  readonly limit: number;
}

export interface PageRequest {
  readonly text: string;
  /** Without a limit, the matches are only counted. */
  readonly options: SearchOptions;
  /** If set, the job reads all matches, and keeps the first by time. */
  readonly top?: Top;
}

export interface Page {
  /** The matches, in the order of the request. */
  readonly events: readonly Match[];
  readonly times: TimeCounts;
  readonly status: SearchStatus;
  readonly top?: Top;
}

const sizeOf = ({ payload }: Match): number => payload?.length ?? 0;

export const NO_COUNTS = {
  count: 0,
  unknown: 0,
  placedAtLogTime: 0,
  undated: 0,
  unreadableMatches: 0,
  unreadMatches: 0,
};

export const hasOlder = ({ rows, skipped, count, rowsFrom, from, quick }: Results): boolean =>
  rowsFrom > from && (quick !== undefined || skipped + rows.length < count);

/** True if the whole log is proven to have only system events, such as those of its setup. */
export function awaitsFirstEvent(query: ExplorerQuery, results: Results | undefined): boolean {
  if (!results || query.text !== '' || hasRange(query)) return false;
  const { count, unknown, scan, quick, verdict } = results;
  const isWholeLog = query.tenant === undefined && query.viewerScope === undefined;
  return isWholeLog && count + unknown === 0 && !scan.next && !quick && verdict.status === 'verified';
}

/** True if something that should have been verified was not. */
export const isGap = ({ status }: Pick<ClientVerdict, 'status'>): boolean =>
  status !== 'verified' && status !== 'partial';

/**
 * With `listed`, the scan starts at the end of these versions, and lists every match in them. With
 * `recent`, it ends at the start of that range.
 */
export function pageRequest(
  { listed, recent, ...query }: ExplorerQuery & { readonly listed?: Versions } & Pick<Results, 'recent'>,
  results: Results | undefined,
  step: Step,
  limits = LIMITS,
): PageRequest {
  const { page: limit, step: budget } = limits;
  function bounds(): SearchOptions {
    if (!results) return { limit, budget, from: recent?.from, to: listed?.to };
    const { rows, rowsFrom, from, to, count, scan } = results;
    const isListed = !hasOlder(results) && (count < limit || from > (listed?.from ?? Infinity));
    switch (step) {
      case 'scan':
        return { ...scan.next, budget, limit: isListed ? limit : undefined };
      case 'live':
        return { from: to + 1, order: 'asc', limit, budget };
      case 'older':
        return { from, to: rowsFrom - 1, limit, budget, notes: false };
      case 'newer':
        return { from: rows[0]!.version + 1, to, order: 'asc', limit, notes: false };
    }
  }
  const { text, sort } = query;
  const options = { ...searchOptionsOf(query), ...bounds() };
  if (!sort) return { text, options };
  return { text, options: { ...options, limit: undefined }, top: { order: sort, limit } };
}

export async function readPage(
  client: ReadClient,
  { text, options, top }: PageRequest,
  control: Pick<SearchOptions, 'signal' | 'onProgress'> = {},
): Promise<Page> {
  const search = client.search(text, { ...options, ...control });
  const { time = 'event' } = options;
  if (!top && options.limit === undefined)
    return { events: [], times: await search.histogram(BUCKETS_MAX), status: search.status };
  if (top) return readSorted(search, top, time);
  const { events } = await takePage(search);
  const undated = time === 'event' ? events.filter(isUndated).length : 0;
  return { events, times: chartOf(events, time), status: { ...search.status, undated } };
}

/** `isCut` is true if the size of the payloads has ended the page. */
export async function takePage(matches: AsyncIterable<Match>) {
  const events: Match[] = [];
  let bytes = 0;
  for await (const event of matches) {
    events.push(event);
    bytes += sizeOf(event);
    if (bytes > LIMITS.pageBytes) return { events, isCut: true };
  }
  return { events, isCut: false };
}

function chartOf(events: readonly Match[], time: ExplorerQuery['time']): TimeCounts {
  const charted = events.filter(({ payloadStatus }) => isCharted(time, payloadStatus));
  return countTimes(charted.map(({ searchTime }) => searchTime));
}

async function readSorted(search: Search, top: Top, time: ExplorerQuery['time']): Promise<Page> {
  const first = new TopByTime<Match>(top.order, top.limit, LIMITS.bytes);
  const histogram = new Histogram(BUCKETS_MAX);
  let placed = 0;
  let undated = 0;
  for await (const event of search) {
    first.add(event);
    if (isCharted(time, event.payloadStatus)) histogram.add(event.searchTime);
    if (time === 'event' && event.kind === KIND.client && event.eventTime === event.time) placed++;
    if (time === 'event' && isUndated(event)) undated++;
  }
  // The search itself counts the events placed at log time only if it has a range.
  const status = { ...search.status, placedAtLogTime: search.status.placedAtLogTime || placed, undated };
  return { events: first.result(), times: histogram.result(), status, top };
}

/** `headTime` is the time of a snapshot that was verified before the request. */
export function addPage(
  before: Results | undefined,
  page: Page,
  step: Step,
  headTime: number,
  limits = LIMITS,
): Results {
  const { events, times, status, top } = page;
  const { matches, read, searched, next, tally, rules, rulesChangedAt } = status;
  if (!before) {
    const window = { rows: events, start: 0, skipped: 0, rowsFrom: top ? 0 : searched.from };
    const totals = {
      ...searched,
      ...addCounts(NO_COUNTS, status),
      times,
      tally,
      rules,
      rulesChangedAt,
      read,
    };
    return { ...window, ...totals, scan: status, isBehind: false, upTo: headTime, verdict: status.verdict };
  }
  const isCountOnly = events.length < matches;
  const results =
    isCountOnly && status.verified && !status.verdict.reliesOnIndex
      ? before
      : addVerdict(before, status.verdict);
  if (step === 'older' || step === 'newer') return moveWindow(results, step, events, searched, limits);
  const totals = {
    ...addCounts(before, status),
    rulesChangedAt: Math.max(before.rulesChangedAt ?? -1, rulesChangedAt ?? -1),
    times: mergeTimes(before.times, times),
    tally: mergeTallies(before.tally, tally),
    rules: [...new Set([...before.rules, ...rules])],
  };
  const sorted = top && mergeSorted(results, events, top);
  if (step === 'scan') {
    return {
      ...(sorted ?? (isCountOnly || hasOlder(before) ? results : append(results, events, searched, limits))),
      ...totals,
      from: Math.min(before.from, searched.from),
      read: before.read + read,
      scan: status,
    };
  }
  return {
    ...(sorted ??
      (before.skipped > 0
        ? { ...results, skipped: before.skipped + matches }
        : prepend(results, events, limits))),
    ...totals,
    to: Math.max(before.to, searched.to),
    isBehind: next !== undefined,
    upTo: next ? before.upTo : headTime,
  };
}

function addCounts(before: typeof NO_COUNTS, status: SearchStatus): typeof NO_COUNTS {
  return {
    count: before.count + status.matches,
    unknown: before.unknown + status.unknown,
    placedAtLogTime: before.placedAtLogTime + status.placedAtLogTime,
    undated: before.undated + status.undated,
    unreadableMatches: before.unreadableMatches + status.unreadableMatches,
    unreadMatches: before.unreadMatches + Math.max(0, status.matches - status.read),
  };
}

/** `events` are the matches in `searched`, starting with the one next to the window. */
export function moveWindow(
  results: Results,
  move: Move,
  events: readonly Match[],
  searched: Versions,
  limits: Limits,
): Results {
  if (move === 'older') return append(results, events, searched, limits);
  const skipped = searched.to < results.to ? Math.max(0, results.skipped - events.length) : 0;
  return { ...prepend(results, events, limits), skipped };
}

/** A later success never replaces a weaker verdict, nor hides what an earlier step relies on. */
export function addVerdict(results: Results, verdict: ClientVerdict): Results {
  if (isGap(results.verdict)) return results;
  const { status, reliesOnIndex } = results.verdict;
  const ignoresHolds = ({ notChecked }: ClientVerdict) => notChecked.includes('holds-and-extensions');
  const dropsIndex = reliesOnIndex !== undefined && !verdict.reliesOnIndex;
  const dropsHolds = ignoresHolds(results.verdict) && !ignoresHolds(verdict);
  const isStronger = verdict.status === 'verified' && (dropsIndex || dropsHolds);
  return isGap(verdict) || (status === 'verified' && !isStronger) ? { ...results, verdict } : results;
}

function mergeSorted(results: Results, events: readonly Match[], top: Top): Results {
  const first = new TopByTime<Match>(top.order, top.limit, LIMITS.bytes);
  for (const row of [...results.rows, ...events]) first.add(row);
  return { ...results, rows: first.result() };
}

function append(results: Results, events: readonly Match[], searched: Versions, limits: Limits): Results {
  const all = [...results.rows, ...events];
  const evicted = all.length - fitting(all.toReversed(), limits);
  return {
    ...results,
    rows: all.slice(evicted),
    start: results.start + evicted,
    skipped: results.skipped + evicted,
    rowsFrom: searched.from,
  };
}

function prepend(results: Results, events: readonly Match[], limits: Limits): Results {
  if (events.length === 0) return results;
  const all = [...events.toReversed(), ...results.rows];
  const rows = all.slice(0, fitting(all, limits));
  const rowsFrom = rows.length < all.length ? rows.at(-1)!.version : results.rowsFrom;
  return { ...results, rows, start: results.start - events.length, rowsFrom };
}

/** How many rows from the start are within the limits. */
function fitting(rows: readonly Match[], limits: Limits): number {
  let bytes = 0;
  const over = rows.findIndex((row, i) => i >= limits.rows || (bytes += sizeOf(row)) > limits.bytes);
  return over < 0 ? rows.length : over;
}
