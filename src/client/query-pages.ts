// Resolves the options and the tenant of a label query, and runs it.
import { QedError } from '../base/errors.ts';
import { type Interval } from '../protocol/proofs/chain-query.ts';
import { passed } from '../verify/checks.ts';
import {
  clausesOf,
  hasTenant,
  QueryRun,
  type LabelQuery,
  type LabelRequest,
} from '../verify/queries/label-run.ts';
import { formatLabelRequest, labelQuery, type LabelPage } from '../verify/queries/label.ts';
import { checkInterval, readBound, timeOf, type RangeBound } from './list.ts';
import { type TenantReadOptions } from './proof-requests.ts';
import { queryContext, runPages } from './run-query.ts';
import { type SavedPart } from './save.ts';
import { type AcceptedSnapshot, type Session } from './session.ts';

export interface QueryOptions extends TenantReadOptions {
  /** Inclusive lower bound: a version or time. Default: the start of the log. */
  readonly since?: RangeBound | undefined;
  /** Inclusive upper bound: a version or time. Default: the end of the log. */
  readonly until?: RangeBound | undefined;
  /** Default: `desc`, newest first. */
  readonly order?: 'asc' | 'desc' | undefined;
  /** The maximum number of events; 0 only proves `count`. Default: unlimited. */
  readonly limit?: number | undefined;
  /** Does not request payloads. Default: false. */
  readonly digestsOnly?: boolean | undefined;
}

export type QueryPage = LabelPage & SavedPart;

/** The chain of the tenant secret is proven empty in `pinned`, so no named tenant has events. */
export class NoTenantsError extends QedError {
  readonly pinned: AcceptedSnapshot;

  constructor(pinned: AcceptedSnapshot) {
    super('tenant-key-missing', 'cannot derive the tenant key: the log has no tenants yet', {
      hint: 'Add an event for any tenant first.',
    });
    this.pinned = pinned;
  }
}

export const wantsPayloads = ({ digestsOnly, limit }: QueryOptions): boolean =>
  digestsOnly !== true && limit !== 0;

/** Yields at least one page. */
export async function* queryPages(
  session: Session,
  labels: LabelQuery,
  options: QueryOptions,
): AsyncGenerator<QueryPage, void> {
  const unresolved = queryOf(session, labels, options);
  try {
    const tenant = hasTenant(unresolved.clauses) ? await session.resolveTenant(options.tenant) : undefined;
    const query = { ...unresolved, tenant };
    const request = formatLabelRequest(query);
    for await (const page of runPages(session, labelQuery(query, queryContext(session))))
      yield { ...page, kind: 'label', request };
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
      check: () => passed('label', `no named tenant has events up to version ${version}`),
    },
    kind: 'label',
    inputs: [],
    // No chain was read, so there is no proof to save.
    get request(): never {
      throw error;
    },
  };
}

function queryOf(session: Session, labels: LabelQuery, options: QueryOptions): LabelRequest {
  const { order = 'desc', limit = Infinity } = options;
  const since = readBound(session, options.since, 'since');
  const until = readBound(session, options.until, 'until');
  const clauses = clausesOf(labels);
  checkInterval(since ?? 0, until);
  const interval: Interval = {
    ...(typeof since === 'object' ? { since: timeOf(since) } : { from: since }),
    ...(typeof until === 'object' ? { until: timeOf(until) } : { to: until }),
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
