// A search in progress: the totals of the versions searched so far, and a bounded window of rows
// without gaps. Each step is a `client.search` call, which proves all matches of its versions.
// Sorted by time, the rows are instead the first page of all matches so far, and have no window.
import { type ReadClient } from '../../client/client.ts';
import { isUndated } from '../../client/display/undated.ts';
import { assert } from '../../core/base/errors.ts';
import { KIND } from '../../core/protocol/entry-kinds.ts';
import { Histogram } from '../../core/search/folds.ts';
import {
  type SearchOptions,
  type SearchStatus,
  type TimeCounts,
  type Search,
} from '../../client/search/api.ts';
import { type Match } from '../../core/search/verify/match.ts';
import { mergeTallies, type Note, type Tally } from '../../core/search/notes/note.ts';
import { TopByTime } from '../../core/search/time-order.ts';
import { isCharted } from '../../core/search/time.ts';
import { caveatsOf, withCaveats } from '../../core/verify/caveats.ts';
import { type ClientVerdict } from '../../core/verify/checks.ts';
import { BUCKETS_MAX, countTimes, mergeTimes } from './histogram/buckets.ts';
import { type ProvenCount } from './comparison.ts';
import { hasRange, searchOptionsOf, type ExplorerQuery } from './query.ts';
import { type Recent } from './recent.ts';

export const LIMITS = {
  /** Number of events that one step of a scan reads. The page is updated after each step. */
  step: 10_000,
  /**
   * The bytes that a search, or a further page of it, may download without being asked to. No
   * request starts after this limit.
   */
  unaskedBytes: 1_400_000,
  /**
   * The bytes that a search may download in all, without being asked to, if its verdict would
   * otherwise stay partial. The viewer raises this limit. A view without filters never uses it.
   */
  checkBytes: 0,
  /** A search that downloads at most this much in all does not stop at its first page. */
  wholeBytes: 700_000,
  /** The assumed size of an event with its proof, until a search has measured its own. */
  eventBytes: 1_500,
  /** Maximum number of events that the node charts in a view without filters, unless asked to. */
  recent: 100_000,
  /** Number of rows in the first page, which is short so that it arrives soon. */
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
  /**
   * The window of matches, newest first. It is one run: a page joins it only where it `adjoins`.
   * Sorted by time, the rows are no window.
   */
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
  /** The bytes that the scan has downloaded. */
  readonly bytes: number;
  /** The part of the totals that `live` steps have added, and the last version before them. */
  readonly live: { readonly after: number; readonly count: number; readonly times: TimeCounts };
  /** The status of the scan's latest step. Totals are lower bounds while it has a `next`. */
  readonly scan: Pick<SearchStatus, 'next' | 'read' | 'total' | 'isScopeEmpty' | 'hints'>;
  /** True if the last `live` step did not reach the end of the log. */
  readonly isBehind: boolean;
  /**
   * The time that the results are current to: every event logged before it has a version up to
   * `to`.
   */
  readonly upTo: number;
  /** The verdict of the step that proves the least, with the caveats of all steps. */
  readonly verdict: ClientVerdict;
  /** Set if the node's figures cover only the latest events of the scope. */
  readonly recent?: Recent | undefined;
  /**
   * Set while the search is unfinished, if older rows can be loaded all the same.
   *
   * - `quick`: the rows are the node's answer, and may have gaps.
   * - `newest`: no match is missing from the newest down to the last row.
   * - `short`: the same, but the rows do not fill the first page.
   */
  readonly listing?: 'quick' | 'newest' | 'short';
  /** Who has counted beyond the scan. A chain proves its total, and the node does not. */
  readonly countedBy?: 'chain' | 'node' | undefined;
  /** True if `times` is the node's histogram. */
  readonly isChartedByNode?: boolean;
  /** The node's notes, which replace those of an unfinished scan. */
  readonly nodeNotes?: readonly ShownNote[];
  /** True if the last page has stopped at its limit, so that the next waits for the reader. */
  readonly isCut?: boolean;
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
  /** The job ends where it would send a request after this many bytes, but not before one page. */
  readonly bytesMax?: number;
  /** If true, the job also proves the number of all matches, where a single chain has them. */
  readonly wantsTotal?: boolean;
}

/** The number of all matches, which the positions in a chain prove. */
export type Total = Pick<SearchStatus, 'matches' | 'verdict'>;

/** Watches the requests of one job. */
export interface Meter {
  /** The bytes that the job has downloaded so far. */
  bytes: number;
  /** Called before each request, which is not sent if this aborts its signal. */
  onRequest?: (() => void) | undefined;
}

export interface Page {
  readonly bytes: number;
  readonly total?: Total | undefined;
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

export const noLiveEvents = (after: number): Results['live'] => ({ after, count: 0, times: countTimes([]) });

export const hasOlder = ({ rows, skipped, count, rowsFrom, from, listing }: Results): boolean =>
  rowsFrom > from && (listing !== undefined || skipped + rows.length < count);

/** True if no match can be between the window and a page of these versions, nor in both. */
export function adjoins(results: Results, side: Move, page: Pick<SearchOptions, 'from' | 'to'>): boolean {
  const { rows, skipped, rowsFrom, from, to } = results;
  return side === 'older'
    ? page.to === (hasOlder(results) ? rowsFrom : from) - 1
    : page.from === (skipped > 0 ? rows[0]!.version : to) + 1;
}

/** True if the whole log is proven to have only system events, such as those of its setup. */
export function awaitsFirstEvent(query: ExplorerQuery, results: Results | undefined): boolean {
  if (!results || query.text !== '' || hasRange(query)) return false;
  const { count, unknown, scan, verdict } = results;
  const isWholeLog = query.tenant === undefined;
  return isWholeLog && count + unknown === 0 && !scan.next && verdict.status === 'verified';
}

/** True if something that should have been verified was not. */
export const isGap = ({ status }: Pick<ClientVerdict, 'status'>): boolean =>
  status !== 'verified' && status !== 'partial';

/** With `listed`, the scan starts at the end of these versions, and lists every match in them. */
export function pageRequest(
  { listed, ...query }: ExplorerQuery & { readonly listed?: Versions },
  results: Results | undefined,
  step: Step,
  limits = LIMITS,
): PageRequest {
  const { page: limit, step: budget } = limits;
  function bounds(): SearchOptions {
    if (!results) return { limit, budget, to: listed?.to };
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
  request: PageRequest,
  { signal, onProgress }: Pick<SearchOptions, 'signal' | 'onProgress'>,
  meter: Meter,
): Promise<Page> {
  const { text, options, bytesMax = Infinity, wantsTotal } = request;
  const stop = new AbortController();
  signal?.addEventListener('abort', () => stop.abort());
  let reports = 0;
  const search = client.search(text, {
    ...options,
    signal: stop.signal,
    onProgress(status) {
      onProgress?.(status);
      reports++;
    },
  });
  // A long search requests pages ahead of its progress, so the limit applies to the requests.
  meter.onRequest = () => {
    // The first report is that of the plan, whose response may have unread events.
    if (reports > 1 && meter.bytes >= bytesMax) stop.abort();
  };
  const page = await readMatches(search, request);
  const { next, searched, read } = page.status;
  const isOpen = wantsTotal && next && read > 0;
  const total = isOpen ? await proveTotal(client, text, { ...options, to: searched.to, signal }) : undefined;
  return { ...page, total, bytes: meter.bytes };
}

/** Without a budget to read events, a count finishes only if a single chain has the matches. */
async function proveTotal(
  client: ReadClient,
  text: string,
  options: SearchOptions,
): Promise<Total | undefined> {
  const search = client.search(text, { ...options, limit: undefined, budget: 0, notes: false });
  const matches = await search.count();
  const { next, verdict } = search.status;
  return next ? undefined : { matches, verdict };
}

async function readMatches(search: Search, { options, top }: PageRequest): Promise<Omit<Page, 'bytes'>> {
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

async function readSorted(
  search: Search,
  top: Top,
  time: ExplorerQuery['time'],
): Promise<Omit<Page, 'bytes'>> {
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
  const { events, times, status, top, bytes } = page;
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
      bytes,
      live: noLiveEvents(searched.to),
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
      bytes: before.bytes + bytes,
      scan: status,
    };
  }
  return {
    ...(sorted ??
      (before.skipped > 0
        ? { ...results, skipped: before.skipped + matches }
        : prepend(results, events, searched, limits))),
    ...totals,
    to: Math.max(before.to, searched.to),
    live: { ...before.live, count: before.live.count + matches, times: mergeTimes(before.live.times, times) },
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
  return { ...prepend(results, events, searched, limits), skipped };
}

/**
 * A later success never replaces a weaker verdict. The rows of both steps stay on the page, so the
 * caveats of both stay too.
 */
export function addVerdict(results: Results, later: ClientVerdict): Results {
  const earlier = results.verdict;
  const isReplaced = earlier.status === 'verified' || (isGap(later) && !isGap(earlier));
  const [kept, other] = isReplaced ? [later, earlier] : [earlier, later];
  const reliesOnIndex = kept.reliesOnIndex ?? other.reliesOnIndex;
  // Only new codes are added, so that their details do not grow with the number of steps.
  const notChecked = other.notChecked.filter((code) => !kept.notChecked.includes(code));
  const verdict = withCaveats(kept, caveatsOf({ ...other, notChecked }));
  return { ...results, verdict: { ...verdict, ...(reliesOnIndex && { reliesOnIndex }) } };
}

function mergeSorted(results: Results, events: readonly Match[], top: Top): Results {
  const first = new TopByTime<Match>(top.order, top.limit, LIMITS.bytes);
  for (const row of [...results.rows, ...events]) first.add(row);
  return { ...results, rows: first.result() };
}

function append(results: Results, events: readonly Match[], searched: Versions, limits: Limits): Results {
  assert(adjoins(results, 'older', searched), 'a page of older events does not adjoin the rows');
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

function prepend(results: Results, events: readonly Match[], searched: Versions, limits: Limits): Results {
  assert(adjoins(results, 'newer', searched), 'a page of newer events does not adjoin the rows');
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
