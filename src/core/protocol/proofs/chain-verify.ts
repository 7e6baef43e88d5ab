// Verifies chain queries page by page:
//
//   for (let query = first; query; query = page.next)
//     page = accountChain(parseChain(await post(chainRequest(query))), query, hash)
//
// The first page pins the snapshot and the head. Only `next` ends a query, never a short page.
import { QedError } from '../../base/errors.ts';
import { encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { checkPruned, keysQuery, leavesOf } from '../../trees/hyper/multiproof.ts';
import { linkIn, type Link } from '../header.ts';
import { indexKey, type ChainId } from '../labels.ts';
import { type Tenant } from '../tenant.ts';
import { entriesOf, mapBounds, type ChainBounds, type ChainProof, type SignedChain } from './chain-proof.ts';
import {
  chainIdOf,
  createMatcher,
  isAfter,
  isBefore,
  PAGE_EVENTS_DEFAULT,
  resolveChainRequest,
  shortestChain,
  type ChainOptions,
  type ChainRequest,
  type ChainSelector,
  type Interval,
  type ResolvedChainRequest,
} from './chain-query.ts';
import { checkListedEntries, headerOf, type ListedEntry, type OpenedEvent } from './listed-entry.ts';
import { accountPayloads, type PayloadClock, type VerifiedEvent } from './payloads.ts';
import { type Snapshot } from './proof.ts';

/** A proven event of a chain. */
export interface ChainPoint extends Link {
  readonly version: number;
  readonly time: number;
}

/**
 * The snapshot and chain head that earlier pages have proven. Never build a pin from a response or
 * a file.
 */
export interface ChainPin {
  readonly snapshot: Snapshot;
  readonly head: ChainPoint;
  /**
   * Where to continue, for pages after the first. `reached` is the last event of the previous page.
   */
  readonly cursor?: { readonly bounds: ChainBounds<ChainPoint>; readonly reached: ChainPoint };
}

export interface ChainQuery extends ChainOptions, Partial<PayloadClock> {
  readonly tenant?: Tenant | undefined;
  readonly pin?: ChainPin | undefined;
}

export interface CheckedChain {
  readonly snapshot: Snapshot;
  /** The head of each chain, or null if the chain is empty. A chain has `position + 1` events. */
  readonly heads: readonly (ChainPoint | null)[];
  readonly read: number;
  readonly bounds: ChainBounds<ChainPoint>;
  /** The number of the read chain's events in the interval, regardless of `match`. */
  readonly count: number;
  /** The number of events in the interval that follow this page. */
  readonly remaining: number;
  readonly events: readonly OpenedEvent[];
  /** The place in the chain of each of `events`. */
  readonly points: readonly ChainPoint[];
}

export interface VerifiedChain extends CheckedChain {
  /** All events of the page, regardless of `match`. */
  readonly events: readonly VerifiedEvent[];
  /** The events of the page that satisfy `match`. */
  readonly matches: readonly VerifiedEvent[];
  /**
   * The query for the next page, if there is one. The caller may change only its `limit` and clock.
   */
  readonly next: ChainQuery | undefined;
}

/** The JSON body for a query. */
export function chainRequest(query: ChainQuery): ChainRequest {
  const { label, kind, chains, read, order, from, to, since, until, limit, payloads, match, pin } = query;
  const request = {
    tenant: query.tenant?.name,
    label,
    kind,
    chains,
    read,
    among: query.among,
    order,
    from,
    to,
    since,
    until,
    limit,
    payloads,
    match,
  };
  if (!pin) return request;
  const pinned = { ...request, at: pin.snapshot.version, head: pin.head.version };
  if (!pin.cursor) return pinned;
  const { start, available } = pageSpan(query, pin.cursor.bounds);
  return { ...pinned, position: start, limit: Math.min(limit ?? PAGE_EVENTS_DEFAULT, available) };
}

/**
 * The query that reads chain `index` of `query` from its start, in the snapshot of `page`. The
 * caller may change its interval and order. Undefined if the chain is empty.
 */
export function pinnedQuery(
  query: ChainQuery,
  { heads, snapshot }: CheckedChain,
  index: number,
): (ChainQuery & { readonly pin: ChainPin }) | undefined {
  const head = heads[index];
  if (!head) return undefined;
  const { label, kind, inherited, tenantId }: ChainSelector = query.chains?.[index] ?? query;
  const tenant = inherited === true ? undefined : query.tenant;
  const pin = { snapshot, head };
  const selector =
    tenantId === undefined ? { label, kind, chains: undefined } : { chains: [{ kind, tenantId }] };
  return { ...query, tenant, ...selector, read: undefined, among: undefined, pin };
}

/**
 * Verifies a page, and derives the status of its payloads. The caller must have verified the signed
 * snapshots of the page and its erasures.
 */
export function accountChain(
  { proof, signedSnapshot }: SignedChain,
  query: ChainQuery,
  hash: Hash,
): VerifiedChain {
  const request = resolveChainRequest(chainRequest(query));
  const { payloads, match } = request;
  const { snapshot } = query.pin ?? signedSnapshot;
  const { version, historyDigest } = signedSnapshot.snapshot;
  if (version !== snapshot.version || !equalBytes(historyDigest, snapshot.historyDigest))
    throw new QedError(
      'query-mismatch',
      `the page is not from the pinned snapshot of version ${snapshot.version}`,
    );
  const page = checkChain(proof, query, request, snapshot, hash);
  const matcher = createMatcher(hash, match, query.tenant);
  const isMatch = (event: OpenedEvent) => matcher(headerOf(event));
  const isRequested = (event: OpenedEvent) => payloads && isMatch(event);
  const events = accountPayloads(
    { events: page.events, snapshot, erasures: proof.erasures, isRequested },
    query,
    hash,
  );
  return { matches: events.filter(isMatch), next: nextQuery(query, page), ...page, events };
}

function nextQuery(query: ChainQuery, page: CheckedChain): ChainQuery | undefined {
  const pinned = pinnedQuery(query, page, page.read);
  const reached = page.points.at(-1);
  if (!pinned || !reached || page.remaining === 0) return undefined;
  return { ...pinned, pin: { ...pinned.pin, cursor: { bounds: page.bounds, reached } } };
}

/** Verifies a page against a verified snapshot, without accounting for missing payloads. */
function checkChain(
  proof: ChainProof,
  query: ChainQuery,
  { chains: selectors, limit }: ResolvedChainRequest,
  snapshot: Snapshot,
  hash: Hash,
): CheckedChain {
  const chains = selectors.map((selector) => chainIdOf(hash, selector, query.tenant));
  const { pin } = query;
  if (!pin) checkIndex(hash, proof, chains, snapshot);
  else if (proof.index || proof.heads.length > 0) throw unexpected('a pinned page has an index or heads');
  const entries = entriesOf(proof);
  const opened = checkListedEntries(hash, entries, proof.history, snapshot);
  const events = opened.slice(0, proof.events.length);
  const openedOf = new Map(
    entries.slice(events.length).map((entry, i) => [entry, opened[events.length + i]!]),
  );
  const pointIn = (index: number) => (entry: ListedEntry) => pointOf(openedOf.get(entry)!, chains[index]!);

  const heads = pin ? [pin.head] : proof.heads.map((head, i) => head && pointIn(i)(head));
  const read = query.read ?? shortestChain(heads.slice(0, query.among).map(lengthUpTo));
  if (proof.read !== read) throw unexpected(`it reads chain ${proof.read}, not ${read}`);
  const bounds = proof.bounds ? mapBounds(proof.bounds, pointIn(read)) : pin?.cursor?.bounds;
  if (!bounds || (proof.bounds && pin?.cursor)) throw unexpected('exactly the first page must have bounds');
  const points = events.map((event) => pointOf(event, chains[read]!));
  const head = heads[read] ?? null;
  checkLinks([...points, ...Object.values(bounds), pin?.cursor?.reached ?? null], head);
  const count = checkBounds(bounds, query, lengthUpTo(head));

  const { start, step, available } = pageSpan(query, bounds);
  const due = Math.min(limit, available);
  if (points.length > due || (points.length === 0 && due > 0))
    throw broken(`the page has ${points.length} events, but ${due} are due`);
  const gap = points.findIndex(({ position }, i) => position !== start + i * step);
  if (gap >= 0) throw broken(`the event at position ${start + gap * step} is missing`);
  return { snapshot, heads, read, bounds, count, remaining: available - points.length, events, points };
}

function checkIndex(
  hash: Hash,
  { index, heads }: ChainProof,
  chains: readonly ChainId[],
  snapshot: Snapshot,
): void {
  const keys = chains.map((chain) => indexKey(hash, chain));
  if (!index || !checkPruned(hash, keysQuery(keys), index, snapshot.indexDigest))
    throw new QedError('index-mismatch', 'the label index does not prove the requested chains');
  const latest = new Map(leavesOf(index).map(({ key, version }) => [encodeHex(key), version]));
  if (heads.length !== keys.length || keys.some((key, i) => latest.get(encodeHex(key)) !== heads[i]?.version))
    throw new QedError('index-mismatch', 'the heads do not match the label index');
}

function pointOf(event: OpenedEvent, chain: ChainId): ChainPoint {
  const { version, time, kind } = event;
  const link = linkIn(headerOf(event), kind, chain);
  if (!link) throw broken(`version ${version} does not belong to it`);
  const { position, previous } = link;
  if (position > 0 && (previous >= version || position > previous + 1))
    throw broken(`version ${version} has an impossible link`);
  return { version, time, position, previous };
}

/**
 * Throws unless the points fit one chain that ends at `head`. Afterwards positions, versions and
 * times have the same order, and consecutive positions are linked.
 */
function checkLinks(points: readonly (ChainPoint | null)[], head: ChainPoint | null): void {
  const sorted = [head, ...points].filter((point) => point !== null).sort((a, b) => a.version - b.version);
  if (sorted.at(-1)?.version !== head?.version) throw broken('an event follows its head');
  sorted.forEach((later, i) => {
    const earlier = sorted[i - 1];
    if (!earlier || earlier.version === later.version) return;
    const between = later.position - earlier.position - 1;
    const isLinked =
      between === 0
        ? later.previous === earlier.version
        : between > 0 && later.previous - earlier.version >= between;
    if (!isLinked || later.time < earlier.time)
      throw broken(`version ${later.version} does not follow version ${earlier.version}`);
  });
}

/**
 * Verifies the bounds, and returns the number of events in the interval: all those between `before`
 * and `after`.
 */
function checkBounds(
  { before, first, last, after }: ChainBounds<ChainPoint>,
  interval: Interval,
  length: number,
): number {
  if ((before && !isBefore(before, interval)) || (after && !isAfter(after, interval)))
    throw broken('a neighbour is not outside the interval');
  const start = lengthUpTo(before);
  const end = after?.position ?? length;
  if (start === end && !first && !last) return 0;
  if (start >= end || first?.position !== start || last?.position !== end - 1)
    throw broken('its bounds do not cover the interval');
  if (isBefore(first, interval) || isAfter(last, interval)) throw broken('its bounds exceed the interval');
  return end - start;
}

/**
 * The position at which the page starts, and how many events are left from there to the far bound.
 */
export function pageSpan({ order, pin }: ChainQuery, { first, last }: ChainBounds<ChainPoint>) {
  const [near, far, step] = order === 'asc' ? [first, last, 1] : [last, first, -1];
  if (!near || !far) return { start: 0, step, available: 0 };
  const start = pin?.cursor ? pin.cursor.reached.position + step : near.position;
  return { start, step, available: (far.position - start) * step + 1 };
}

function lengthUpTo(point: ChainPoint | null): number {
  return point ? point.position + 1 : 0;
}

function broken(reason: string): QedError {
  return new QedError('chain-broken', `the chain is broken: ${reason}`);
}

function unexpected(reason: string): QedError {
  return new QedError('query-mismatch', `the response does not match the query: ${reason}`);
}
