// A search in progress: the totals of the versions searched so far, and a bounded window of rows
// without gaps. Each step is a `client.search` call, which proves all matches of its versions.
// Sorted by time, the rows are instead the first page of all matches so far, and have no window.
import { type Client } from '../../client/client.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { Histogram } from '../../search/folds.ts';
import {
  type Match,
  type SearchOptions,
  type SearchStatus,
  type TimeCounts,
} from '../../client/search/api.ts';
import { mergeTallies, type Tally } from '../../search/notes/note.ts';
import { TopByTime } from '../../search/time-order.ts';
import { isCharted } from '../../search/time.ts';
import { type ClientVerdict } from '../../verify/checks.ts';
import { BUCKETS_MAX, countTimes, mergeTimes } from './histogram/buckets.ts';
import { isOmitted, rejectOmission, type Claim } from './omissions.ts';
import { searchOptionsOf, type ExplorerQuery } from './query.ts';

export const LIMITS = {
  /** The events that one step of a scan reads. The page is updated after each. */
  step: 10_000,
  page: 500,
  pageBytes: 8 * 2 ** 20,
  rows: 10_000,
  bytes: 64 * 2 ** 20,
};

/** `scan` and `live` search further versions. `older` and `newer` move the window. */
export type Step = 'scan' | 'live' | 'older' | 'newer';

export interface Results {
  /** Newest first, unless they are sorted by time. */
  readonly rows: readonly Match[];
  /** The position of `rows[0]` relative to the first row of the first page. */
  readonly start: number;
  /** The number of newer matches that were evicted. */
  readonly skipped: number;
  /** No match from this version on is older than the rows. */
  readonly rowsFrom: number;
  /** The versions that the totals cover. */
  readonly from: number;
  readonly to: number;
  readonly count: number;
  readonly unknown: number;
  readonly placedAtLogTime: number;
  readonly times: TimeCounts;
  readonly tally: Tally;
  readonly rules: SearchStatus['rules'];
  /** The events that the scan has read. */
  readonly read: number;
  /** The status of the scan's latest step. Totals are lower bounds while it has a `next`. */
  readonly scan: Pick<SearchStatus, 'next' | 'read' | 'total' | 'isScopeEmpty' | 'hints'>;
  /** True if the last `live` step did not reach the end of the log. */
  readonly isBehind: boolean;
  /** No event that was logged before this time is after `to`. */
  readonly upTo: number;
  /** That of the first step that was not verified, or else of the latest that proves the least. */
  readonly verdict: ClientVerdict;
  /** Set from a quick result until the end of the complete search. `quick` rows may have gaps. */
  readonly stage?: 'quick' | 'unfinished';
}

interface Top {
  readonly order: 'asc' | 'desc';
  readonly limit: number;
}

export interface PageRequest {
  readonly text: string;
  /** Without a limit, the matches are only counted. */
  readonly options: SearchOptions;
  /** Reads all matches, and keeps the first by time. */
  readonly top?: Top;
  /** The page fails if it has a match that this lacks. */
  readonly claim?: Claim | undefined;
}

export interface Page {
  /** In the order of the request. */
  readonly events: readonly Match[];
  readonly times: TimeCounts;
  readonly status: SearchStatus;
  readonly top?: Top;
}

const sizeOf = ({ event }: Match): number => event?.length ?? 0;

export const hasOlder = ({ rows, skipped, count, rowsFrom, from }: Results): boolean =>
  rowsFrom > from && skipped + rows.length < count;

/** With a `claim`, the scan starts at its end, and lists every match within it. */
export function pageRequest(
  { claim, ...query }: ExplorerQuery & Pick<PageRequest, 'claim'>,
  results: Results | undefined,
  step: Step,
  limits = LIMITS,
): PageRequest {
  const { page: limit, step: budget } = limits;
  function bounds(): SearchOptions {
    if (!results) return { limit, budget, to: claim?.to };
    const { rows, rowsFrom, from, to, count, scan } = results;
    const isListed = (count < limit && !hasOlder(results)) || from > (claim?.from ?? Infinity);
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
  const [{ text, sort }, options] = [query, { ...searchOptionsOf(query), ...bounds() }];
  if (!sort) return { text, options, claim };
  return { text, options: { ...options, limit: undefined }, top: { order: sort, limit }, claim };
}

export async function readPage(
  client: Client,
  { text, options, top, claim }: PageRequest,
  control: Pick<SearchOptions, 'signal' | 'onProgress'> = {},
): Promise<Page> {
  const search = client.search(text, { ...options, ...control });
  const { time = 'event' } = options;
  if (!top && options.limit === undefined)
    return { events: [], times: await search.histogram(BUCKETS_MAX), status: search.status };
  async function* matches(): AsyncGenerator<Match, void> {
    for await (const match of search) {
      if (claim && isOmitted(claim, match, Date.now())) rejectOmission(claim, match.version, search.status);
      yield match;
    }
  }
  if (top) return readSorted(matches(), () => search.status, top, time);
  const events = await takePage(matches());
  return { events, times: chartOf(events, time), status: search.status };
}

export async function takePage(matches: AsyncIterable<Match>): Promise<Match[]> {
  const events: Match[] = [];
  let bytes = 0;
  for await (const event of matches) {
    events.push(event);
    bytes += sizeOf(event);
    if (bytes > LIMITS.pageBytes) break;
  }
  return events;
}

export function chartOf(events: readonly Match[], time: ExplorerQuery['time']): TimeCounts {
  const charted = events.filter(({ payload }) => isCharted(time, payload));
  return countTimes(charted.map(({ eventTime }) => eventTime));
}

async function readSorted(
  matches: AsyncIterable<Match>,
  statusOf: () => SearchStatus,
  top: Top,
  time: ExplorerQuery['time'],
): Promise<Page> {
  const first = new TopByTime<Match>(top.order, top.limit, LIMITS.bytes);
  const histogram = new Histogram(BUCKETS_MAX);
  let undated = 0;
  for await (const event of matches) {
    first.add(event);
    if (isCharted(time, event.payload)) histogram.add(event.eventTime);
    if (time === 'event' && event.kind === KIND.client && event.eventTime === event.time) undated++;
  }
  // The search itself counts them only if it has a range.
  const status = { ...statusOf(), placedAtLogTime: statusOf().placedAtLogTime || undated };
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
  const { matches, unknown, placedAtLogTime, read, searched, next, tally, rules } = status;
  if (!before) {
    const window = { rows: events, start: 0, skipped: 0, rowsFrom: top ? 0 : searched.from };
    const totals = { ...searched, count: matches, unknown, placedAtLogTime, times, tally, rules, read };
    return { ...window, ...totals, scan: status, isBehind: false, upTo: headTime, verdict: status.verdict };
  }
  const isCountOnly = events.length < matches;
  const results =
    isCountOnly && status.verified && !status.verdict.reliesOnIndex
      ? before
      : addVerdict(before, status.verdict);
  if (step === 'older') return append(results, page, limits);
  if (step === 'newer') {
    const skipped = next ? Math.max(0, before.skipped - events.length) : 0;
    return { ...prepend(results, page, limits), skipped };
  }
  const totals = {
    count: before.count + matches,
    unknown: before.unknown + unknown,
    placedAtLogTime: before.placedAtLogTime + placedAtLogTime,
    times: mergeTimes(before.times, times),
    tally: mergeTallies(before.tally, tally),
    rules: [...new Set([...before.rules, ...rules])],
  };
  const sorted = top && mergeSorted(results, events, top);
  if (step === 'scan') {
    return {
      ...(sorted ?? (isCountOnly || hasOlder(before) ? results : append(results, page, limits))),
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
        : prepend(results, page, limits))),
    ...totals,
    to: Math.max(before.to, searched.to),
    isBehind: next !== undefined,
    upTo: next ? before.upTo : headTime,
  };
}

/** A later success never replaces a gap, nor hides that an earlier step relies on the index. */
export function addVerdict(results: Results, verdict: ClientVerdict): Results {
  const { status, reliesOnIndex } = results.verdict;
  const isStronger = verdict.status === 'verified' && reliesOnIndex && !verdict.reliesOnIndex;
  return status !== 'verified' || isStronger ? results : { ...results, verdict };
}

function mergeSorted(results: Results, events: readonly Match[], top: Top): Results {
  const first = new TopByTime<Match>(top.order, top.limit, LIMITS.bytes);
  for (const row of [...results.rows, ...events]) first.add(row);
  return { ...results, rows: first.result() };
}

function append(results: Results, { events, status }: Page, limits: typeof LIMITS): Results {
  const all = [...results.rows, ...events];
  const evicted = all.length - fitting(all.toReversed(), limits);
  return {
    ...results,
    rows: all.slice(evicted),
    start: results.start + evicted,
    skipped: results.skipped + evicted,
    rowsFrom: status.searched.from,
  };
}

function prepend(results: Results, { events }: Page, limits: typeof LIMITS): Results {
  if (events.length === 0) return results;
  const all = [...events.toReversed(), ...results.rows];
  const rows = all.slice(0, fitting(all, limits));
  const rowsFrom = rows.length < all.length ? rows.at(-1)!.version : results.rowsFrom;
  return { ...results, rows, start: results.start - events.length, rowsFrom };
}

/** How many rows from the start are within the limits. */
function fitting(rows: readonly Match[], limits: typeof LIMITS): number {
  let bytes = 0;
  const over = rows.findIndex((row, i) => i >= limits.rows || (bytes += sizeOf(row)) > limits.bytes);
  return over < 0 ? rows.length : over;
}
