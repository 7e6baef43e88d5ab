// Lists or follows the log in order. Each page is proven as a contiguous range, so no event can be
// omitted.
import {
  LIST_ENTRIES_MAX,
  parseList,
  type SignedList,
  accountList,
  type ListDetail,
} from '../protocol/proofs/list-proof.ts';
import { type SignedSnapshot } from '../protocol/proofs/proof.ts';
import { isSize } from '../crypto/encoding.ts';
import { QedError } from '../base/errors.ts';
import { latest, type ReadOptions } from './proof-requests.ts';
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
import {
  deadline,
  get,
  notRolledBack,
  acceptSnapshot,
  type Session,
  checkPinned,
  payloadClock,
  type TenantOption,
} from './session.ts';
import { countPayloads, type VerifiedEvent } from '../protocol/proofs/payloads.ts';
import { acceptErasures } from './erasure-snapshots.ts';
import { asLogged, countsCheck, type LoggedEvent } from '../verify/logged-event.ts';
import { type ApiRequest } from './transport/request-retry.ts';
import { type LabelQuery } from '../verify/queries/label-run.ts';
import { checkVersion } from '../protocol/arguments.ts';

/** A version of the log, or a time. */
export type RangeBound = number | Date;

/** Without a tenant and a label, a read covers the whole log, including system events. */
export interface Selection {
  /** Default: the tenant of the client. */
  readonly tenant?: TenantOption | undefined;
  /** Required with a label-bound token. */
  readonly label?: LabelQuery | undefined;
}

interface StreamOptions extends Selection {
  /** As for `find`. */
  readonly byField?: boolean | undefined;
  /** For the whole log, `entries` needs no read permission. Default: `payloads`. */
  readonly detail?: ListDetail | undefined;
  /** Called with what is verified so far: before each page, or once if the interval is empty. */
  readonly onVerdict?: ((verdict: ClientVerdict) => void) | undefined;
}

export interface ListOptions extends ReadOptions, StreamOptions {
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

interface ListPage extends SignedList {
  readonly events: readonly VerifiedEvent[];
}

interface PageQuery {
  readonly from: number;
  readonly limit: number;
  readonly detail: ListDetail;
}

export async function event(session: Session, version: number): Promise<EventFound> {
  checkVersion(version);
  const { events, checks } = await fetchNewest(session, get(`/events/${version}`), {
    from: version,
    limit: 1,
    detail: 'payloads',
  });
  const [found] = events;
  if (!found) throw new QedError('version-unknown', `the log has no version ${version}`);
  const results = [...checks, inclusionCheck(found.eventDigest, version), countsCheck(countPayloads(events))];
  return { ...asLogged(found, true), ...conclude(session, ['event', 'payloads'], results) };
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

/**
 * Yields pages that are all proven against one snapshot: the latest at the time of the call, or the
 * cosigned one that extends it, so that an export satisfies the policy.
 */
export async function* listPages(
  session: Session,
  options: ListOptions,
): AsyncGenerator<ListPage & { readonly first: number; readonly last: number }, void> {
  const { from = 0, to, detail = 'payloads' } = options;
  checkInterval(from, to);
  const { signedSnapshot, cosigned = signedSnapshot, checks } = await latest(session);
  const at = signedSnapshot.snapshot.version;
  const first = await firstVersion(session, from, signedSnapshot);
  const last = Math.min(at, to === undefined ? at : await lastVersion(session, to, signedSnapshot));
  const report = createReporter(session, options);
  if (first > last) report(checks, []);
  for (let next = first; next <= last;) {
    const limit = Math.min(LIST_ENTRIES_MAX, last - next + 1);
    const page = await fetchPinned(session, { from: next, limit, detail }, cosigned);
    report(checks, page.events);
    yield { ...page, first, last };
    next += page.events.length;
  }
}

/** The long-poll timeout. */
const WAIT_S = 20;
const RETRY_MS = 1_000;

export async function* follow(session: Session, options: FollowOptions): AsyncGenerator<LoggedEvent, void> {
  const { from, signal, onError, detail = 'payloads' } = options;
  const report = createReporter(session, options);
  let next = from === undefined || from instanceof Date ? undefined : from;
  if (next !== undefined) checkVersion(next);
  while (!isAborted(signal)) {
    try {
      next ??= await startVersion(session, from);
      const query: PageQuery = { from: next, limit: LIST_ENTRIES_MAX, detail };
      const request = { ...get(`${pathOf(query)}&wait=${WAIT_S}`), waitMs: WAIT_S * 1000, signal };
      const page = await fetchNewest(session, request, query);
      next += page.events.length;
      // The search ends too early if it saw an older state, or if the time is in the future.
      const events =
        from instanceof Date ? page.events.filter(({ time }) => time >= from.getTime()) : page.events;
      if (events.length > 0) report(page.checks, events);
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
export async function startVersion(session: Session, from: RangeBound | undefined): Promise<number> {
  try {
    const { signedSnapshot } = await latest(session);
    return await firstVersion(session, from ?? signedSnapshot.snapshot.version + 1, signedSnapshot);
  } catch (error) {
    if (error instanceof QedError && error.code === 'log-empty') return 0;
    throw error;
  }
}

const pathOf = ({ from, limit, detail }: PageQuery): string =>
  `/events?from=${from}&limit=${limit}&detail=${detail}`;

function fetchNewest(
  session: Session,
  request: ApiRequest,
  query: PageQuery,
): Promise<ListPage & { readonly checks: readonly Check[] }> {
  const until = deadline(session) + (request.waitMs ?? 0);
  return notRolledBack(session, async (attempt, since) => {
    const { proof, signedSnapshot } = parseList(await attempt.caller.callJson(request, until));
    const { checks } = await acceptSnapshot(attempt, signedSnapshot, since, until);
    return { checks, ...(await openPage(attempt, { proof, signedSnapshot }, query)) };
  });
}

async function fetchPinned(session: Session, query: PageQuery, pinned: SignedSnapshot): Promise<ListPage> {
  const request = get(`${pathOf(query)}&at=${pinned.snapshot.version}`);
  const { proof, signedSnapshot } = parseList(await session.caller.callJson(request, deadline(session)));
  await checkPinned(session, signedSnapshot, pinned);
  return openPage(session, { proof, signedSnapshot: pinned }, query);
}

async function openPage(
  session: Session,
  { proof, signedSnapshot }: SignedList,
  query: PageQuery,
): Promise<ListPage> {
  await acceptErasures(session, proof);
  const { entries } = accountList(
    proof,
    { ...query, ...payloadClock(session) },
    signedSnapshot.snapshot,
    session.primitives.hash,
  );
  return { proof, signedSnapshot, events: entries };
}

export function timeOf(date: Date): number {
  const time = date.getTime();
  if (isSize(time)) return time;
  throw new QedError('bad-request', 'the date is invalid or before 1970');
}

/** Rejects a reversed interval, which would otherwise look like an empty result. */
export function checkInterval(from: RangeBound, to: RangeBound | undefined): void {
  if (to === undefined || typeof from !== typeof to || !(from > to)) return;
  const name = (bound: RangeBound): string =>
    bound instanceof Date ? bound.toISOString() : `version ${bound}`;
  throw new QedError('range-reversed', `invalid interval: ${name(from)} is after ${name(to)}`);
}

/** The first version at or after the bound, in the pinned snapshot. */
async function firstVersion(session: Session, bound: RangeBound, pinned: SignedSnapshot): Promise<number> {
  if (!(bound instanceof Date)) {
    checkVersion(bound);
    return bound;
  }
  const time = timeOf(bound);
  // Binary search: entry times never decrease.
  let [from, to] = [0, pinned.snapshot.version + 1];
  while (from < to) {
    const middle = Math.floor((from + to) / 2);
    const { proof } = await fetchPinned(session, { from: middle, limit: 1, detail: 'entries' }, pinned);
    if ((proof.entries[0]?.time ?? Infinity) < time) from = middle + 1;
    else to = middle;
  }
  return from;
}

/** The last version at or before the bound, or -1 if there is none. */
async function lastVersion(session: Session, bound: RangeBound, pinned: SignedSnapshot): Promise<number> {
  if (!(bound instanceof Date)) return firstVersion(session, bound, pinned);
  return (await firstVersion(session, new Date(bound.getTime() + 1), pinned)) - 1;
}
