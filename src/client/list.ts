// Lists or follows the log in order. Each page is proven as a contiguous range, so no event can be
// omitted.
import { LIST_ENTRIES_MAX, type ListDetail } from '../protocol/proofs/list-proof.ts';
import { isSize } from '../crypto/encoding.ts';
import { QedError } from '../base/errors.ts';
import { latest } from './proof-requests.ts';
import {
  conclude,
  IncompleteError,
  requireComplete,
  rangeCheck,
  type ClientVerdict,
  inclusionCheck,
  type Check,
  type Checked,
} from '../verify/checks.ts';
import { type AcceptedSnapshot, type Session, type TenantOption } from './session.ts';
import { countPayloads, type VerifiedEvent } from '../protocol/proofs/payloads.ts';
import { queryContext, runPages, runQuery } from './run-query.ts';
import { type SavedPart } from './save.ts';
import { asLogged, countsCheck, type LoggedEvent } from '../verify/logged-event.ts';
import { type EventPage } from '../verify/queries/query.ts';
import { listPath, pageQuery, rangeQuery, timeQuery, type Range } from '../verify/queries/range.ts';
import { type LabelQuery } from '../verify/queries/label-run.ts';
import { checkVersion } from '../protocol/arguments.ts';
import { parseTime } from '../search/time.ts';

/** A version, or a time: a date, an age such as `1h`, a UTC day or an RFC 3339 timestamp. */
export type RangeBound = Bound | string;
type Bound = number | Date;

export function readBound(
  { now }: Session,
  bound: RangeBound | undefined,
  side: 'since' | 'until',
): Bound | undefined {
  return typeof bound === 'string' ? new Date(parseTime(bound, side, now())) : bound;
}

/** Without a tenant and a label, a read covers the whole log, including system events. */
export interface Selection {
  /** Default: the tenant of the client. */
  readonly tenant?: TenantOption | undefined;
  /** Required with a label-bound token. */
  readonly label?: LabelQuery | undefined;
}

interface StreamOptions extends Selection {
  /** For the whole log, `entries` needs no read permission. Default: `payloads`. */
  readonly detail?: ListDetail | undefined;
  /** Called with what is verified so far: before each page, or once if the interval is empty. */
  readonly onVerdict?: ((verdict: ClientVerdict) => void) | undefined;
}

export interface ListOptions extends StreamOptions {
  /** Inclusive lower bound: a version or time. Default: the start of the log. */
  readonly from?: RangeBound | undefined;
  /** Inclusive upper bound: a version or time. Default: the end of the log. */
  readonly to?: RangeBound | undefined;
}

export interface FollowOptions extends StreamOptions {
  /** The version or time to start from. Default: the next event. */
  readonly from?: RangeBound | undefined;
  /** Aborting ends the stream. */
  readonly signal?: AbortSignal | undefined;
  /** Called on each failure to reach the log. The client retries indefinitely. */
  readonly onError?: ((error: QedError) => void) | undefined;
}

export interface EventFound extends LoggedEvent, Checked {}

export async function event(session: Session, version: number): Promise<EventFound> {
  checkVersion(version);
  const request = { from: version, limit: 1, detail: 'payloads' } as const;
  const query = pageQuery(`/events/${version}`, request, queryContext(session));
  const { result: events, pinned } = await runQuery(session, query);
  const [found] = events;
  if (!found) throw new QedError('version-unknown', `the log has no version ${version}`);
  const results = [
    ...pinned.checks,
    inclusionCheck(found.eventDigest, version),
    countsCheck(countPayloads(events)),
  ];
  return Object.assign(asLogged(found, true), conclude(session, ['event', 'payloads'], results));
}

export async function* list(session: Session, options: ListOptions): AsyncGenerator<LoggedEvent, void> {
  for await (const { events } of listPages(session, options))
    for (const one of events) yield asLogged(one, session.trust !== undefined);
}

/** Returns a function that reports the verdict on all the consecutive events passed to it. */
function createReporter(session: Session, { detail = 'payloads', onVerdict }: StreamOptions) {
  let [from, to, counts] = [Infinity, -1, countPayloads()];
  return (checks: readonly Check[], events: readonly VerifiedEvent[]): void => {
    from = Math.min(from, events[0]?.version ?? from);
    to = events.at(-1)?.version ?? to;
    counts = countPayloads(events, counts);
    const results = [...checks, rangeCheck({ from, to })];
    const { verdict } =
      detail === 'payloads'
        ? conclude(session, ['range', 'payloads'], [...results, countsCheck(counts)])
        : conclude(session, ['range'], results, ['payloads']);
    onVerdict?.(verdict);
    requireComplete(session, verdict.checks);
  };
}

/** Yields pages that are all proven in the latest snapshot at the time of the call. */
export async function* listPages(
  session: Session,
  options: ListOptions,
): AsyncGenerator<EventPage & SavedPart, Range> {
  const { detail = 'payloads' } = options;
  const [from = 0, to] = [readBound(session, options.from, 'since'), readBound(session, options.to, 'until')];
  checkInterval(from, to);
  const pinned = await latest(session);
  const { snapshot } = pinned.signedSnapshot;
  const range = {
    from: await firstVersion(session, from, pinned),
    to: Math.min(snapshot.version, await lastVersion(session, to ?? snapshot.version, pinned)),
  };
  const report = createReporter(session, options);
  if (range.from > range.to) report(pinned.checks, []);
  const query = rangeQuery(range, detail, { ...queryContext(session), snapshot });
  for await (const page of runPages(session, query, { pinned })) {
    report(pinned.checks, page.events);
    yield { ...page, kind: 'range', request: range };
  }
  return range;
}

/** The long-poll timeout. */
export const WAIT_S = 20;
const RETRY_MS = 1_000;

export async function* follow(session: Session, options: FollowOptions): AsyncGenerator<LoggedEvent, void> {
  const { signal, onError, detail = 'payloads' } = options;
  const from = readBound(session, options.from, 'since');
  const report = createReporter(session, options);
  let next = from === undefined || from instanceof Date ? undefined : from;
  if (next !== undefined) checkVersion(next);
  while (!isAborted(signal)) {
    try {
      next ??= await startVersion(session, from);
      const request = { from: next, limit: LIST_ENTRIES_MAX, detail };
      const query = pageQuery(`${listPath(request)}&wait=${WAIT_S}`, request, queryContext(session));
      const { result, pinned } = await runQuery(session, query, { waitMs: WAIT_S * 1000, signal });
      next += result.length;
      // The search ends too early if it saw an older state, or if the time is in the future.
      const events = from instanceof Date ? result.filter(({ time }) => time >= from.getTime()) : result;
      if (events.length > 0) report(pinned.checks, events);
      for (const one of events) yield asLogged(one, session.trust !== undefined);
    } catch (error) {
      if (isAborted(signal)) return;
      reportRetryable(error, onError);
      await session.sleep(RETRY_MS, signal);
    }
  }
}

/** Rethrows an error that must end a stream. */
export function reportRetryable(error: unknown, onError: FollowOptions['onError']): void {
  if (!(error instanceof QedError) || error instanceof IncompleteError) throw error;
  if (error.code === 'log-empty') return;
  if (error.kind !== 'unavailable') throw error;
  onError?.(error);
}

export const isAborted = (signal: AbortSignal | undefined): boolean => signal?.aborted === true;

/** Resolves the version at which `follow` starts. */
export async function startVersion(session: Session, from: Bound | undefined): Promise<number> {
  try {
    const pinned = await latest(session);
    return await firstVersion(session, from ?? pinned.signedSnapshot.snapshot.version + 1, pinned);
  } catch (error) {
    if (error instanceof QedError && error.code === 'log-empty') return 0;
    throw error;
  }
}

export function timeOf(date: Date): number {
  const time = date.getTime();
  if (isSize(time)) return time;
  throw new QedError('bad-request', 'the date is invalid or before 1970');
}

/** Rejects a reversed interval, which would otherwise look like an empty result. */
export function checkInterval(from: Bound, to: Bound | undefined): void {
  if (to === undefined || typeof from !== typeof to || !(from > to)) return;
  const name = (bound: Bound): string => (bound instanceof Date ? bound.toISOString() : `version ${bound}`);
  throw new QedError('range-reversed', `invalid interval: ${name(from)} is after ${name(to)}`);
}

/** The first version at or after the bound, in the pinned snapshot. */
async function firstVersion(session: Session, bound: Bound, pinned: AcceptedSnapshot): Promise<number> {
  if (!(bound instanceof Date)) {
    checkVersion(bound);
    return bound;
  }
  const context = { ...queryContext(session), snapshot: pinned.signedSnapshot.snapshot };
  return (await runQuery(session, timeQuery(timeOf(bound), context), { pinned })).result;
}

/** The last version at or before the bound, or -1 if there is none. */
async function lastVersion(session: Session, bound: Bound, pinned: AcceptedSnapshot): Promise<number> {
  if (!(bound instanceof Date)) return firstVersion(session, bound, pinned);
  return (await firstVersion(session, new Date(bound.getTime() + 1), pinned)) - 1;
}
