// The rows that the explorer holds: a bounded window without gaps over a result of any size.
// Every page is a `client.find` call, which proves that it has all matches of its interval.
import { type ClientVerdict } from '../../verify/checks.ts';
import { type Client } from '../../client/client.ts';
import { type FindOptions } from '../../client/find.ts';
import { type LoggedEvent } from '../../verify/logged-event.ts';
import { findOptionsOf, type ExplorerQuery } from './query.ts';

const LIMITS = {
  /** Small, so that the first rows appear quickly. */
  firstPage: 50,
  page: 200,
  pageBytes: 8 * 2 ** 20,
  rows: 10_000,
  bytes: 64 * 2 ** 20,
};

export type Direction = 'older' | 'newer';

export interface Results {
  /** Newest first. */
  readonly rows: readonly LoggedEvent[];
  /** The position of `rows[0]` relative to the first row of the first page. */
  readonly start: number;
  /** The number of newer matches that were evicted. */
  readonly skipped: number;
  /** The number of matches, once it is proven. */
  readonly count: number | undefined;
  readonly hasOlder: boolean;
  /** True if the last request for newer rows did not reach the end of the log. */
  readonly isBehind: boolean;
  /** No match up to this time is newer than the rows that were read. */
  readonly upTo: number;
  /** A lower bound on the events that label rules could not read. A later page covers fewer. */
  readonly unparsed: number;
  /** That of the first page that was not verified, or else that of the latest page. */
  readonly verdict: ClientVerdict;
}

export interface Page {
  /** In the order of the request. */
  readonly events: readonly LoggedEvent[];
  /** The number of matches in the requested interval, if it is proven. */
  readonly count: number | undefined;
  readonly verdict: ClientVerdict;
  /** The time of a snapshot that was verified before the request. */
  readonly headTime: number;
}

const sizeOf = ({ event }: LoggedEvent): number => event?.length ?? 0;

/**
 * A page starts at the adjacent row and repeats it. Its label rules are then checked across the
 * boundary, so a rule change between two pages cannot go unnoticed.
 */
export function pageOptions(
  query: ExplorerQuery,
  rows: readonly LoggedEvent[],
  direction: Direction,
  limits = LIMITS,
): FindOptions {
  const options = findOptionsOf(query);
  const edge = direction === 'older' ? rows.slice(-limits.firstPage) : rows.slice(0, limits.firstPage);
  if (edge.length === 0) return { ...options, limit: limits.firstPage };
  const fitting = Math.floor(limits.pageBytes / Math.max(1, ...edge.map(sizeOf)));
  const limit = 1 + Math.max(1, Math.min(limits.page, fitting));
  return direction === 'older'
    ? { ...options, limit, until: edge.at(-1)!.version }
    : { ...options, limit, since: edge[0]!.version, order: 'asc' };
}

export async function readPage(
  client: Pick<Client, 'find'>,
  query: ExplorerQuery,
  options: FindOptions,
  headTime: number,
): Promise<Page> {
  const found = client.find(query.clauses, options);
  const events: LoggedEvent[] = [];
  for await (const event of found) events.push(event);
  return { events, count: found.count, verdict: found.verdict, headTime };
}

export function addPage(
  before: Results | undefined,
  page: Page,
  direction: Direction,
  limits = LIMITS,
): Results {
  const { events, count, headTime } = page;
  const hasMore = count !== events.length;
  const verdict = before && before.verdict.status !== 'verified' ? before.verdict : page.verdict;
  const unparsed = Math.max(before?.unparsed ?? 0, page.verdict.unparsed ?? 0);
  if (!before || before.rows.length === 0) {
    const position = { start: 0, skipped: 0, isBehind: false };
    return { ...position, rows: events, count, hasOlder: hasMore, upTo: headTime, unparsed, verdict };
  }
  if (direction === 'older') {
    const fresh = events.filter(({ version }) => version < before.rows.at(-1)!.version);
    const all = [...before.rows, ...fresh];
    const evicted = all.length - fitting(all.toReversed(), limits);
    return {
      ...before,
      rows: all.slice(evicted),
      start: before.start + evicted,
      skipped: before.skipped + evicted,
      count: count === undefined ? before.count : before.skipped + all.length + count - events.length,
      hasOlder: hasMore,
      unparsed,
      verdict,
    };
  }
  const fresh = events.filter(({ version }) => version > before.rows[0]!.version).reverse();
  const all = [...fresh, ...before.rows];
  const rows = all.slice(0, fitting(all, limits));
  const added = Math.max(0, fresh.length - before.skipped);
  return {
    rows,
    start: before.start - fresh.length,
    skipped: hasMore ? before.skipped + added - fresh.length : 0,
    count: before.count === undefined ? undefined : before.count + added,
    hasOlder: before.hasOlder || rows.length < all.length,
    isBehind: hasMore,
    // Later events can have the same time as the newest row.
    upTo: Math.max(before.upTo, hasMore ? rows[0]!.time - 1 : headTime),
    unparsed,
    verdict,
  };
}

/** How many rows from the start are within the limits. */
function fitting(rows: readonly LoggedEvent[], limits: typeof LIMITS): number {
  let bytes = 0;
  const over = rows.findIndex((row, i) => i >= limits.rows || (bytes += sizeOf(row)) > limits.bytes);
  return over < 0 ? rows.length : over;
}
