// Chain queries (POST /proofs/label): the request, and the rules that prover and verifier share.
import { badRequest, QedError } from '../../base/errors.ts';
import { decodeHex, equalBytes, isSize } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { labelLinksOf, type Header, type LabelLink } from '../header.ts';
import { KIND, kindName } from '../entry-kinds.ts';
import { checkLabelText, labelDigest, NO_LABEL, type ChainId } from '../labels.ts';
import { checkTenantName, TENANT_ID_BYTES, tenantIdOf, type Tenant } from '../tenant.ts';
import { type PageEncoding } from './page-events.ts';

export const PAGE_EVENTS_MAX = 1_000;
export const PAGE_EVENTS_DEFAULT = 100;
export const CHAINS_MAX = 256;
const MATCH_LABELS_MAX = 256;

/**
 * Selects a chain by a label, or by a kind of system event. With neither, it selects all client
 * events of the tenant.
 */
export interface ChainSelector {
  readonly label?: string | undefined;
  readonly kind?: number | undefined;
  /** Selects the rules of the default tenant. Allowed only for a chain of rules, in `chains`. */
  readonly inherited?: boolean | undefined;
  /**
   * Selects a tenant by its ID in hex, because the tenant's name expires with a payload. Allowed
   * only for a chain of retention policies or of rules, in `chains`.
   */
  readonly tenantId?: string | undefined;
}

/**
 * Bounds on versions (`from`, `to`) and on times in milliseconds (`since`, `until`). All bounds are
 * inclusive, and an event must satisfy all of them.
 */
export interface Interval {
  readonly from?: number | undefined;
  readonly to?: number | undefined;
  readonly since?: number | undefined;
  readonly until?: number | undefined;
}

export interface ChainOptions extends Omit<ChainSelector, 'inherited' | 'tenantId'>, Interval {
  /** Several chains whose heads to prove, instead of `label` or `kind`. */
  readonly chains?: readonly ChainSelector[] | undefined;
  /** The index of the chain to read. Default: the shortest. */
  readonly read?: number | undefined;
  /** Limits the default choice of `read` to the first `among` chains. */
  readonly among?: number | undefined;
  readonly order?: 'desc' | 'asc' | undefined;
  /** Maximum events on the page. With 0, the response only counts the events. */
  readonly limit?: number | undefined;
  readonly payloads?: boolean | undefined;
  /**
   * A label filter: an event matches if it has a label from every inner list. Payloads are required
   * only for matching events.
   */
  readonly match?: readonly (readonly string[])[] | undefined;
}

/** The JSON body of a chain query. */
export interface ChainRequest extends ChainOptions {
  readonly tenant?: string | undefined;
  readonly encoding?: PageEncoding | undefined;
  /** The version of the pinned snapshot. */
  readonly at?: number | undefined;
  /** The version of the chain's head in the pinned snapshot. */
  readonly head?: number | undefined;
  /** The chain position of the page's first event, for pages after the first. */
  readonly position?: number | undefined;
}

export interface ResolvedChainRequest extends Omit<ChainRequest, 'label' | 'kind'> {
  readonly chains: readonly ChainSelector[];
  readonly order: 'desc' | 'asc';
  readonly limit: number;
  readonly payloads: boolean;
  readonly match: readonly (readonly string[])[];
}

/** Validates the request and applies defaults. */
export function resolveChainRequest({ label, kind, ...request }: ChainRequest): ResolvedChainRequest {
  const {
    chains = [{ label, kind }],
    order = 'desc',
    limit = PAGE_EVENTS_DEFAULT,
    payloads = true,
    match = [],
  } = request;
  const { tenant, read = 0, among = 1, at, head, position } = request;
  if (request.chains && (label ?? kind) !== undefined) throw badRequest('chains excludes label and kind');
  if (chains.length === 0 || chains.length > CHAINS_MAX)
    throw badRequest(`a query needs 1 to ${CHAINS_MAX} chains`);
  chains.forEach(checkSelector);
  if (tenant !== undefined) checkTenantName(tenant);
  if (!isSize(read) || read >= chains.length) throw badRequest('read is not the index of a chain');
  if (!isSize(among - 1) || among > chains.length) throw badRequest('among is not a number of chains');
  if (!isSize(limit) || limit > PAGE_EVENTS_MAX)
    throw badRequest(`the limit ${limit} is not an integer from 0 to ${PAGE_EVENTS_MAX}`);
  if (match.some(({ length }) => length === 0) || match.flat().length > MATCH_LABELS_MAX)
    throw badRequest(`match needs non-empty clauses with at most ${MATCH_LABELS_MAX} labels in total`);
  match.flat().forEach(checkLabelText);
  if ((at ?? head ?? position) !== undefined && (at === undefined || head === undefined || chains.length > 1))
    throw badRequest('a pinned query needs at, head and exactly one chain');
  checkNumbers(request);
  return { ...request, chains, order, limit, payloads, match };
}

function checkSelector({ label, kind, inherited, tenantId }: ChainSelector): void {
  const allowsId = kind === KIND.retention || (kind === KIND.rules && inherited !== true);
  if (tenantId !== undefined && (!allowsId || !decodeHex(tenantId, TENANT_ID_BYTES)))
    throw badRequest(
      `tenantId needs ${TENANT_ID_BYTES} bytes in hex, and a chain of retention policies or rules`,
    );
  if (inherited === true && kind !== KIND.rules) throw badRequest('only a chain of rules can be inherited');
  if (label !== undefined) checkLabelText(label);
  if (kind === undefined) return;
  if (label !== undefined) throw badRequest('a chain has either a label or a kind');
  if (kind === KIND.client || kindName(kind) === undefined)
    throw badRequest(`${kind} is not a kind of system event`);
}

function checkNumbers(request: ChainRequest): void {
  for (const name of ['from', 'to', 'since', 'until', 'at', 'head', 'position'] as const) {
    if (!isSize(request[name] ?? 0))
      throw new QedError('version-malformed', `${name} is not an integer from 0 to 2^53 - 1`);
  }
  const { from = 0, to = Infinity, since = 0, until = Infinity } = request;
  if (from > to) throw new QedError('range-reversed', `version ${from} is after version ${to}`);
  if (since > until) throw new QedError('range-reversed', `time ${since} is after time ${until}`);
}

export function chainIdOf(
  hash: Hash,
  { label, kind = KIND.client, inherited, tenantId }: ChainSelector,
  tenant: Tenant | undefined,
): ChainId {
  if (tenantId !== undefined)
    return { kind, tenantId: decodeHex(tenantId, TENANT_ID_BYTES)!, labelDigest: NO_LABEL };
  return {
    kind,
    tenantId: tenantIdOf(inherited === true ? undefined : tenant),
    labelDigest: label === undefined ? NO_LABEL : labelDigest(hash, label, tenant),
  };
}

/** The index of the shortest chain, which is the default of `read`. */
export function shortestChain(counts: readonly number[]): number {
  return counts.indexOf(Math.min(...counts));
}

interface Moment {
  readonly version: number;
  readonly time: number;
}

export function isBefore({ version, time }: Moment, { from = 0, since = 0 }: Interval): boolean {
  return version < from || time < since;
}

/**
 * True if the event is after the interval. An event can be both before and after an interval, which
 * is then empty.
 */
export function isAfter({ version, time }: Moment, { to = Infinity, until = Infinity }: Interval): boolean {
  return version > to || time > until;
}

/** Tests whether a header has a label of every clause. */
export function createMatcher(
  hash: Hash,
  match: readonly (readonly string[])[],
  tenant: Tenant | undefined,
): (header: Header) => boolean {
  const clauses = match.map((labels) =>
    createLabelTest(labels.map((label) => labelDigest(hash, label, tenant))),
  );
  return (header) => clauses.every((isInClause) => labelLinksOf(header).some(isInClause));
}

/**
 * Returns a test for whether a link has one of the digests. They are grouped by their first byte,
 * because a Set would need each as a string.
 */
function createLabelTest(digests: readonly Uint8Array[]): (link: LabelLink) => boolean {
  const groups: (Uint8Array[] | undefined)[] = [];
  for (const digest of digests) (groups[digest[0]!] ??= []).push(digest);
  return ({ labelDigest: sought }) =>
    groups[sought[0]!]?.some((digest) => equalBytes(digest, sought)) ?? false;
}
