// Resolves the options and the tenant of a label query, and runs it.
import { QedError } from '../core/base/errors.ts';
import { type Interval } from '../core/protocol/proofs/chain-query.ts';
import { passed } from '../core/verify/checks.ts';
import {
  clausesOf,
  hasTenant,
  QueryRun,
  type LabelQuery,
  type LabelRequest,
} from '../core/verify/queries/label-run.ts';
import { type ReadScope } from '../core/verify/live/read-scope.ts';
import { isSize } from '../core/crypto/encoding.ts';
import { parseTime } from '../core/search/time.ts';
import { type QueryPage, NoTenantsError, labelPages } from '../core/verify/live/label-pages.ts';
import { type RecordedSession } from '../core/verify/live/session.ts';

export interface QueryOptions extends ReadScope {
  /** The first version. Default: the start of the log. */
  readonly from?: number | undefined;
  /** The last version. Default: the end of the log. */
  readonly to?: number | undefined;
  /**
   * The inclusive start of the log time: a date, an age such as `1h`, a UTC day or a timestamp. For
   * the time that events state, use `search`.
   */
  readonly loggedSince?: string | Date | undefined;
  /** The inclusive end of the log time, in the same forms as `loggedSince`. */
  readonly loggedUntil?: string | Date | undefined;
  /** Default: `desc`, newest first. */
  readonly order?: 'asc' | 'desc' | undefined;
  /** The maximum number of events; 0 only proves `count`. Default: unlimited. */
  readonly limit?: number | undefined;
  /** Does not request payloads. Default: false. */
  readonly digestsOnly?: boolean | undefined;
}

export const wantsPayloads = ({ digestsOnly, limit }: QueryOptions): boolean =>
  digestsOnly !== true && limit !== 0;

/** Yields the pages of a label query, always at least one. */
export async function* queryPages(
  session: RecordedSession,
  labels: LabelQuery,
  options: QueryOptions,
): AsyncGenerator<QueryPage, void> {
  const unresolved = queryOf(session, labels, options);
  try {
    const tenant = hasTenant(unresolved.clauses) ? await session.resolveTenant(options.tenant) : undefined;
    yield* labelPages(session, { ...unresolved, tenant });
  } catch (error) {
    if (!(error instanceof NoTenantsError)) throw error;
    yield emptyPage(unresolved, error);
  }
}

function emptyPage(query: LabelRequest, error: NoTenantsError): QueryPage {
  const { pinned } = error;
  const { version } = pinned.signedSnapshot.snapshot;
  const { from, to } = new QueryRun(query).span();
  return {
    events: [],
    pinned,
    run: {
      next: undefined,
      count: 0,
      span: () => ({ from, to: Math.min(to, version) }),
      check: () => passed('label', `no named tenant has events up to version ${version}`, 'completeness'),
    },
    kind: 'label',
    inputs: [],
    // No chain was read, so there is no proof to save.
    get request(): never {
      throw error;
    },
  };
}

function queryOf(session: RecordedSession, labels: LabelQuery, options: QueryOptions): LabelRequest {
  const { from, to, order = 'desc', limit = Infinity } = options;
  const dateOf = (bound: string | Date | undefined, side: 'since' | 'until') =>
    typeof bound === 'string' ? new Date(parseTime(bound, side, session.now())) : bound;
  const since = dateOf(options.loggedSince, 'since');
  const until = dateOf(options.loggedUntil, 'until');
  const clauses = clausesOf(labels);
  checkInterval(from ?? 0, to);
  checkInterval(since ?? 0, until);
  const interval: Interval = {
    from,
    to,
    ...(since !== undefined && { since: timeOf(since) }),
    ...(until !== undefined && { until: timeOf(until) }),
  };
  return {
    clauses,
    tenant: undefined,
    interval,
    order,
    limit,
    payloads: wantsPayloads(options),
  };
}

/** A version or a time. */
type Bound = number | Date;

export function timeOf(date: Date): number {
  // JavaScript callers are not type-checked, and a number could be meant as a version.
  const time = typeof date === 'object' ? date.getTime() : NaN;
  if (isSize(time)) return time;
  throw new QedError('bad-request', 'the date is invalid or before 1970');
}

/** Rejects a reversed interval, which would otherwise look like an empty result. */
export function checkInterval(from: Bound, to: Bound | undefined): void {
  if (to === undefined || typeof from !== typeof to || !(from > to)) return;
  const name = (bound: Bound): string => (bound instanceof Date ? bound.toISOString() : `version ${bound}`);
  throw new QedError('range-reversed', `invalid interval: ${name(from)} is after ${name(to)}`);
}
