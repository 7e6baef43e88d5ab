// Fetches and verifies the pages that query.ts requests, all in one pinned snapshot.
import { QedError } from '../base/errors.ts';
import { parseChain, type SignedChain } from '../protocol/proofs/chain-proof.ts';
import { type Interval } from '../protocol/proofs/chain-query.ts';
import { accountChain, chainRequest, type ChainQuery } from '../protocol/proofs/chain-verify.ts';
import { type VerifiedEvent } from '../protocol/proofs/payloads.ts';
import { passed } from '../verify/checks.ts';
import { acceptErasures } from './erasure-snapshots.ts';
import { fieldNames } from '../verify/queries/field-query.ts';
import { checkInterval, timeOf, type RangeBound } from './list.ts';
import { type TenantReadOptions } from './proof-requests.ts';
import {
  clausesOf,
  dateRulesOf,
  hasTenant,
  QueryRun,
  type LabelQuery,
  type Query,
} from '../verify/queries/label-run.ts';
import {
  acceptSnapshot,
  checkPinned,
  deadline,
  notRolledBack,
  payloadClock,
  postJson,
  type AcceptedSnapshot,
  type Session,
} from './session.ts';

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
  /** Checks label rules and unindexed events. Default: true, except with a label-bound token. */
  readonly byField?: boolean | undefined;
}

export interface QueryPage {
  /** The next matches. Can be empty. */
  readonly events: readonly VerifiedEvent[];
  readonly pinned: AcceptedSnapshot;
  readonly run: Pick<QueryRun, 'next' | 'count' | 'span' | 'check'>;
  /** What a file needs. Throws if the log has no tenants, because no chain was read. */
  readonly source: () => { readonly query: Query; readonly signed: SignedChain };
}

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
    yield* runQuery(session, { ...unresolved, tenant });
  } catch (error) {
    if (!(error instanceof NoTenantsError)) throw error;
    yield emptyPage(session, unresolved, error);
  }
}

async function* runQuery(session: Session, query: Query): AsyncGenerator<QueryPage, void> {
  const run = new QueryRun(query, session.primitives.hash);
  let pinned: AcceptedSnapshot | undefined;
  for (let next = run.next; next; next = run.next) {
    const { proof, accepted } = await fetchPage(session, next, pinned);
    pinned = accepted;
    await acceptErasures(session, proof);
    const signed = { proof, signedSnapshot: pinned.signedSnapshot };
    const verified = { snapshot: signed.signedSnapshot.snapshot, cosignatures: [], quorumTime: null };
    const page = accountChain(
      signed,
      { ...next, ...payloadClock(session) },
      verified,
      session.primitives.hash,
    );
    yield { events: run.accept(page), pinned, run, source: () => ({ query, signed }) };
  }
}

function emptyPage(session: Session, query: Query, error: NoTenantsError): QueryPage {
  const { pinned } = error;
  const { version } = pinned.signedSnapshot.snapshot;
  const { from, to } = new QueryRun(query, session.primitives.hash).span();
  return {
    events: [],
    pinned,
    run: {
      next: undefined,
      count: 0,
      span: () => ({ from, to: Math.min(to, version) }),
      check: () => passed('label', `no named tenant has events up to version ${version}`),
    },
    source() {
      throw error;
    },
  };
}

function queryOf(session: Session, labels: LabelQuery, options: QueryOptions): Query {
  const { since, until, order = 'desc', limit = Infinity, byField = !session.isLabelBound } = options;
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
    byField: byField && fieldNames(clauses.flat()).length > 0,
    dateRules: dateRulesOf(labels),
    payloads: wantsPayloads(options),
  };
}

async function fetchPage(session: Session, query: ChainQuery, pinned: AcceptedSnapshot | undefined) {
  const until = deadline(session);
  const request = postJson('/proofs/label', chainRequest(query));
  if (pinned) {
    const { proof, signedSnapshot } = parseChain(await session.caller.callJson(request, until));
    await checkPinned(session, signedSnapshot, pinned.signedSnapshot);
    return { proof, accepted: pinned };
  }
  return notRolledBack(session, async (attempt, since) => {
    const { proof, signedSnapshot } = parseChain(await attempt.caller.callJson(request, until));
    return { proof, accepted: await acceptSnapshot(attempt, signedSnapshot, since, until) };
  });
}
