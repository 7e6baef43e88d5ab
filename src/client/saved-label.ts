// The result of a label query as a file: the query and its pages. The verifier runs the query again
// on those pages, always with payloads, so that a file cannot remove that check.
import { QedError } from '../base/errors.ts';
import { type Fields } from '../base/json.ts';
import { type Hash } from '../crypto/hash.ts';
import { formatChain, parseChain } from '../protocol/proofs/chain-proof.ts';
import { CHAINS_MAX } from '../protocol/proofs/chain-query.ts';
import { accountChain } from '../protocol/proofs/chain-verify.ts';
import { countPayloads, type PayloadCounts } from '../protocol/proofs/payloads.ts';
import {
  guarded,
  malformed,
  readFields,
  readList,
  readNumber,
  readObject,
  readText,
} from '../protocol/proofs/proof.ts';
import {
  checkSignedSnapshot,
  type Primitives,
  type Trust,
  type VerifiedSnapshot,
} from '../protocol/proofs/verify.ts';
import { type Tenant } from '../protocol/tenant.ts';
import { type Check } from '../verify/checks.ts';
import { ErasureSnapshots } from './erasure-snapshots.ts';
import { asLogged, clockOf, type LoggedEvent } from '../verify/logged-event.ts';
import {
  clausesOf,
  dateRulesOf,
  hasTenant,
  QueryRun,
  type Clauses,
  type Query,
} from '../verify/queries/label-run.ts';
import {
  formatBundle,
  formatTenant,
  isExpectedTenant,
  readTenant,
  type BundleQuery,
} from './saved-fields.ts';
import { type Session } from './session.ts';
import { type QueryPage } from './query-pages.ts';

export interface VerifiedFind extends VerifiedSnapshot {
  readonly kind: 'label';
  readonly query: Clauses;
  readonly tenant: Tenant | undefined;
  /** The bounds that the file's query has. A limit can end the result before they do. */
  readonly bounds: Pick<Query, 'interval' | 'order' | 'limit'>;
  /** `events` is complete for versions `from` to `to`. */
  readonly from: number;
  readonly to: number;
  readonly events: readonly LoggedEvent[];
  readonly count: number | undefined;
  /** The query had a limit of 0, so `events` is empty whatever the count. */
  readonly isCountOnly: boolean;
  readonly payloads: PayloadCounts;
  readonly statement: Check;
}

const PAGES_MAX = 100_000;

export async function formatLabelBundle(session: Session, responses: readonly QueryPage[]): Promise<unknown> {
  const { pinned, source } = responses[0]!;
  const snapshots = new ErasureSnapshots(pinned.signedSnapshot.snapshot);
  const pages: unknown[] = [];
  for (const { signed } of responses.map((page) => page.source()))
    pages.push({ response: formatChain(signed), extension: await snapshots.prove(session, signed.proof) });
  return formatBundle(session, 'label', { request: formatQuery(source().query), pages }, pinned);
}

export function formatQuery(query: Query): object {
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
    ...(query.byField && { byField: true }),
    limit,
  };
}

/** If the file has a quorum proof, the caller applies the policy to the pinned snapshot. */
export function verifySavedLabel(
  bundle: Fields,
  expected: BundleQuery,
  trust: Trust,
  primitives: Primitives,
): VerifiedFind {
  const pages = guarded(() => readList(bundle['pages'], 'pages', PAGES_MAX).map(readPage));
  if (!pages[0]) throw malformed('pages', 'is empty');
  const { accept, finish } = openSavedQuery(bundle, pages[0], expected, trust, primitives);
  const events = pages.flatMap(accept);
  return {
    ...finish(),
    kind: 'label',
    events: events.map((event) => asLogged(event, true)),
    payloads: countPayloads(events),
  };
}

type SavedPage = ReturnType<typeof readPage>;

/** Pass every page to `accept`, including the first, then call `finish`. */
export function openSavedQuery(
  bundle: Fields,
  first: SavedPage,
  expected: BundleQuery,
  trust: Trust,
  primitives: Primitives,
) {
  const query = guarded(() => readQuery(primitives.hash, bundle['request'], expected));
  const isSpecified = (expected.label ?? expected.tenant) !== undefined;
  if (isSpecified && !isExpectedTenant(query.tenant, expected.tenant))
    throw new QedError('query-mismatch', 'the proof is for another tenant', {
      hint: "For a named tenant's proof, specify the tenant.",
    });
  const verified = checkSignedSnapshot(
    first.signedSnapshot,
    bundle['quorum'] === undefined ? trust : { log: trust.log },
    primitives,
  );
  const [run, snapshots] = [new QueryRun(query, primitives.hash), new ErasureSnapshots(verified.snapshot)];
  function accept(page: SavedPage) {
    const { next } = run;
    if (!next) throw malformed('pages', 'continues after the end of the result');
    snapshots.verify(page.proof, page.extension, trust, primitives);
    return run.accept(accountChain(page, { ...next, ...clockOf(expected) }, verified, primitives.hash));
  }
  function finish() {
    if (run.next) throw new QedError('query-mismatch', 'the pages do not cover the query');
    const { clauses, tenant, interval, order, limit } = query;
    const result = { count: run.count, isCountOnly: query.limit === 0, statement: run.check() };
    return {
      ...verified,
      ...run.span(),
      ...result,
      query: clauses,
      tenant,
      bounds: { interval, order, limit },
    };
  }
  return { accept, finish };
}

export function readPage(json: unknown) {
  const { response, extension } = readObject(json, 'a page', ['response', 'extension']);
  return { ...parseChain(response), extension };
}

function readQuery(hash: Hash, json: unknown, { label }: BundleQuery): Query {
  const { byField = false, ...rest } = readFields(json, 'request');
  const fields = readObject(rest, 'request', [
    'labels',
    'tenant',
    'from',
    'to',
    'since',
    'until',
    'order',
    'limit',
  ]);
  const optional = (name: string) => (fields[name] === null ? undefined : readNumber(fields[name], name));
  const { order } = fields;
  if (typeof byField !== 'boolean') throw malformed('byField', 'is not a boolean');
  if (order !== 'asc' && order !== 'desc') throw malformed('order', 'is neither asc nor desc');
  const saved = readList(fields['labels'], 'labels', CHAINS_MAX).map((clause) =>
    readList(clause, 'a clause', CHAINS_MAX).map((one) => readText(one, 'a label')),
  );
  const [clauses, tenant] = [clausesOf(label ?? saved), readTenant(hash, fields['tenant'])];
  if (tenant && !hasTenant(clauses)) throw malformed('tenant', 'does not apply to this chain');
  const interval = {
    from: optional('from'),
    to: optional('to'),
    since: optional('since'),
    until: optional('until'),
  };
  const limit = optional('limit') ?? Infinity;
  const dateRules = dateRulesOf(label ?? saved);
  return { clauses, tenant, interval, order, byField, dateRules, limit, payloads: true };
}
