// Lists the log in order. Each page is proven as a contiguous range, so no event can be omitted.
import { type ListDetail } from '../protocol/proofs/list-proof.ts';
import { isSize } from '../crypto/encoding.ts';
import { QedError } from '../base/errors.ts';
import { latest } from './proof-requests.ts';
import {
  conclude,
  requireComplete,
  rangeCheck,
  type ClientVerdict,
  inclusionCheck,
  type Check,
  type Checked,
} from '../verify/checks.ts';
import { type Session, type TenantOption } from './session.ts';
import { countPayloads, type VerifiedEvent } from '../protocol/proofs/payloads.ts';
import { queryContext, runPages, runQuery } from './run-query.ts';
import { asLogged, countsCheck, type LoggedEvent } from '../verify/logged-event.ts';
import { pageQuery, rangeQuery } from '../verify/queries/range.ts';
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

export interface ListOptions extends Selection {
  /** For the whole log, `entries` needs no read permission. Default: `payloads`. */
  readonly detail?: ListDetail | undefined;
  /** Called with what is verified so far: before each page, or once if the interval is empty. */
  readonly onVerdict?: ((verdict: ClientVerdict) => void) | undefined;
  /** The first version. Default: the start of the log. */
  readonly from?: number | undefined;
  /** The last version. Default: the end of the log. */
  readonly to?: number | undefined;
}

export interface EventFound extends LoggedEvent, Checked {}

export async function event(session: Session, version: number): Promise<EventFound> {
  checkVersion(version);
  const request = { from: version, limit: 1, detail: 'payloads' } as const;
  const query = pageQuery(`/events/${version}`, request, queryContext(session));
  const { result: events, pinned } = await runQuery(session, query);
  const [found] = events;
  if (!found) throw new QedError('version-unknown', `the log has no version ${version}`);
  return concludeEvent(session, found, pinned.checks);
}

export function concludeEvent(session: Session, found: VerifiedEvent, checks: readonly Check[]): EventFound {
  const results = [
    ...checks,
    inclusionCheck(found.eventDigest, found.version),
    countsCheck(countPayloads([found])),
  ];
  return Object.assign(asLogged(found, true), conclude(session, ['event', 'payloads'], results));
}

/** Returns a function that reports the verdict on all the consecutive events passed to it. */
export function createReporter(
  session: Session,
  name: 'range' | 'label',
  { detail = 'payloads', onVerdict }: ListOptions,
) {
  let counts = countPayloads();
  return (checks: readonly Check[], events: readonly VerifiedEvent[]): void => {
    counts = countPayloads(events, counts);
    const { verdict } =
      detail === 'payloads'
        ? conclude(session, [name, 'payloads'], [...checks, countsCheck(counts)])
        : conclude(session, [name], checks, ['payloads']);
    onVerdict?.(verdict);
    requireComplete(session, verdict.checks);
  };
}

/** All events are proven in the latest snapshot at the time of the call. */
export async function* list(session: Session, options: ListOptions): AsyncGenerator<LoggedEvent, void> {
  const { from = 0, to, detail = 'payloads' } = options;
  for (const version of [from, to]) checkVersion(version ?? 0);
  checkInterval(from, to);
  const pinned = await latest(session);
  const { snapshot } = pinned.signedSnapshot;
  const range = { from, to: Math.min(snapshot.version, to ?? Infinity) };
  const report = createReporter(session, 'range', options);
  if (range.from > range.to) report([...pinned.checks, rangeCheck(range)], []);
  const query = rangeQuery(range, detail, { ...queryContext(session), snapshot });
  let reached = from - 1;
  for await (const page of runPages(session, query, { pinned })) {
    reached += page.events.length;
    report([...pinned.checks, rangeCheck({ from, to: reached })], page.events);
    for (const one of page.events) yield asLogged(one, session.trust !== undefined);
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
