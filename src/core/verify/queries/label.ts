// All events that match a label query.
import { ruleNameOf } from '../../protocol/label-rules/derive.ts';
import { QedError } from '../../base/errors.ts';
import { type Hash } from '../../crypto/hash.ts';
import { CHAINS_MAX } from '../../protocol/proofs/chain-query.ts';
import {
  guarded,
  malformed,
  readNumber,
  readText,
  list,
  object,
  oneOf,
} from '../../protocol/proofs/proof.ts';
import { tenantSecretEvent } from '../../protocol/system-events/tenant-secret.ts';
import { type Tenant } from '../../protocol/tenant.ts';
import { type Check } from '../checks.ts';
import { type Caveat } from '../caveats.ts';
import { countsCheck } from '../logged-event.ts';
import {
  formatTenant,
  isExpectedTenant,
  tenantOmitted,
  readTenant,
  tenantChecks,
  type Expected,
  type SavedContext,
  type SavedEvents,
  type SavedQuery,
} from '../saved/kind.ts';
import { chainPage } from './chain.ts';
import { clausesOf, hasTenant, QueryRun, type Clauses, type LabelRequest } from './label-run.ts';
import { describePeriod, PERIOD_RULE, periodOf, type Period } from './period.ts';
import { type EventPage, type Query, type QueryContext } from './query.ts';

export interface LabelPage extends EventPage {
  readonly run: Pick<QueryRun, 'next' | 'count' | 'span' | 'check'>;
}

/** Yields a page for each response, and at least one. A page can be empty. */
export function* labelQuery(request: LabelRequest, context: QueryContext): Query<QueryRun, LabelPage> {
  const run = new QueryRun(request);
  for (let next = run.next; next; next = run.next) {
    const page = yield* chainPage(next, context);
    yield { page: { events: run.accept(page), run } };
  }
  return run;
}

/**
 * The tenant secret in a page. A wrong secret proves any chain empty, so the secret must be alone
 * in its chain.
 */
export function tenantSecretOf({ events, run }: LabelPage): Uint8Array {
  const payload = events[0]?.payload;
  if (!payload) throw new QedError('payload-withheld', 'the log withheld the tenant secret');
  const value = tenantSecretEvent.decode(payload);
  if (value && run.count === 1) return value.secret;
  throw new QedError('log-invalid', 'the tenant secret is malformed or was logged more than once');
}

export interface SavedLabel extends SavedEvents {
  readonly kind: 'label';
  readonly query: Clauses;
  /** The days that the last clause selects by event time, if it does. */
  readonly period: Period | undefined;
  /** The rules that derive labels of the query. No file proves when they were in force. */
  readonly rules: readonly string[];
  readonly tenant: Tenant | undefined;
  /** A limit can end the result before the interval does. With 0, only `count` is proven. */
  readonly bounds: Pick<LabelRequest, 'interval' | 'order' | 'limit'>;
  /** The events with these labels are complete for versions `from` to `to`. */
  readonly from: number;
  readonly to: number;
  readonly count: number | undefined;
  readonly statement: Check;
}

export function* savedLabel(json: unknown, context: SavedContext): SavedQuery<SavedLabel> {
  const { expected } = context;
  const { period, ...request } = guarded(() => readLabelRequest(context.hash, json, expected));
  const { clauses: query, tenant, interval, order, limit } = request;
  if (expected.tenant !== undefined && !isExpectedTenant(tenant, expected.tenant))
    throw new QedError('query-mismatch', 'the proof is for another tenant');
  const run = yield* labelQuery(request, context);
  if (tenant && expected.tenant === undefined && expected.label !== undefined) throw tenantOmitted(tenant);
  const statement = run.check();
  const tally = context.tally();
  const bounds = { interval, order, limit };
  const derived = context.derivedNames();
  const isRequested = (expected.label ?? expected.since) !== undefined;
  // Without a request, the events show which names are rules. An empty period has no events, so
  // every name counts as a rule.
  const isEmptyPeriod = period !== undefined && tally.eventCount === 0;
  const fields =
    expected.label === undefined
      ? namesOf(query).filter((name) => derived.has(name) || isEmptyPeriod)
      : (expected.rules ?? []);
  const rules = [...new Set([...fields, ...(period ? [PERIOD_RULE] : [])])];
  const gap = isRequested
    ? ((run.isWhole ? undefined : partialResult(statement)) ??
      otherPeriod(period, expected) ??
      unseenRules(rules.filter((name) => !derived.has(name))))
    : undefined;
  const caveats: Caveat[] = [];
  // A search without a tenant reads all of them, so the same query can find more.
  if (!tenant && hasTenant(query)) caveats.push('other-tenants');
  if (rules.length > 0) caveats.push({ code: 'unlabelled-events', rules });
  return {
    content: {
      kind: 'label',
      query,
      period,
      rules,
      tenant,
      bounds,
      count: run.count,
      statement,
      ...run.span(),
      ...tally,
    },
    checks: [
      gap === undefined ? statement : { name: 'label', status: 'incomplete', message: gap },
      ...tenantChecks(tenant, tally.eventCount > 0, expected),
      ...(limit === 0 ? [] : [countsCheck(tally.payloads)]),
    ],
    assumed: expected.label === undefined && query.length > 0 ? 'label' : undefined,
    caveats,
  };
}

/** Describes what a search can find beyond the file. Undefined if the query relies on no rule. */
export function describeUncovered({ rules }: Pick<SavedLabel, 'rules'>): string | undefined {
  if (rules.length === 0) return undefined;
  const [were, they] = rules.length === 1 ? ['was', 'it'] : ['were', 'they'];
  return `Matching events without these labels: those logged while ${describeRules(rules)} ${were} not in force, or with a value that ${they} could not index. To see when rules were in force, run qed rules show.`;
}

/** Says why a period's file can have more events than a search. Undefined without a period. */
export function describeSurplus({ period, payloads }: SavedLabel): string | undefined {
  if (!period) return undefined;
  const days =
    'The file covers whole UTC days, so it can have more events than a list or CSV file of a period in local time.';
  if (payloads.erased + payloads.expired === 0) return days;
  return `${days} The file also counts erased and expired events, which a list leaves out if their time is unknown.`;
}

/**
 * The message for a file with only a part of the result. Anyone can narrow the bounds or the limit
 * of a file, and cut off the pages beyond them.
 */
function partialResult({ message }: Check): string {
  return `the file proves only a part of the result: ${message}; to verify that part, name no query or label`;
}

/**
 * The message for a file whose period differs from the request, if it does. An export of fewer days
 * is just as valid, so only the caller can choose the period.
 */
function otherPeriod(period: Period | undefined, { since, until }: Expected): string | undefined {
  if (period?.since === since && period?.until === until) return undefined;
  if (!period) return 'the file does not select whole UTC days by event time; to verify it, name no days';
  return `the file covers only ${describePeriod(period)}; if you expect those, specify them, as with --since ${period.since} --until ${period.until}`;
}

/**
 * The message for rules that no event of the file shows to exist. For a field without a rule, the
 * empty result of its label is valid whatever the events contain.
 */
function unseenRules(names: readonly string[]): string | undefined {
  if (names.length === 0) return undefined;
  return `no event in the file has a label from ${describeRules(names)}, which may not exist; to verify only the labels, name no query or days`;
}

export function describeRules(names: readonly string[]): string {
  const list = names.map((name) => JSON.stringify(name)).join(' and ');
  return `the ${names.length === 1 ? 'rule' : 'rules'} ${list}`;
}

/** The label prefixes that a rule can have derived. */
function namesOf(clauses: Clauses): readonly string[] {
  return clauses.flat().flatMap((label) => ruleNameOf(label) ?? []);
}

export function formatLabelRequest(query: LabelRequest): object {
  const { from = null, to = null, since = null, until = null } = query.interval;
  const limit = query.limit === Infinity ? null : query.limit;
  return {
    labels: query.clauses,
    tenant: formatTenant(query.tenant),
    from,
    to,
    since,
    until,
    order: query.order,
    limit,
  };
}

const bound = (json: unknown, what: string) => (json === null ? undefined : readNumber(json, what));
const parseRequest = object('request', {
  labels: list(list(readText, CHAINS_MAX), CHAINS_MAX),
  tenant: (json) => json,
  from: bound,
  to: bound,
  since: bound,
  until: bound,
  order: oneOf('asc', 'desc'),
  limit: bound,
});

/**
 * Parses the request of a label file. Always requests payloads, so that a file cannot remove that
 * check.
 */
export function readLabelRequest(
  hash: Hash,
  json: unknown,
  { label }: Expected,
): LabelRequest & Pick<SavedLabel, 'period'> {
  const { labels, tenant: key, order, limit = Infinity, ...interval } = parseRequest(json);
  const terms = clausesOf(label ?? labels);
  const tenant = readTenant(hash, key);
  // Only the period may come from the file. `otherPeriod` compares it with the request.
  const period =
    label === undefined || labels.length === terms.length + 1 ? periodOf(labels.at(-1)) : undefined;
  const clauses = period && label !== undefined ? [...terms, labels.at(-1)!] : terms;
  if (tenant && !hasTenant(clauses)) throw malformed('tenant', 'does not apply to this chain');
  return { clauses, tenant, interval, order, limit, payloads: true, period };
}
