// Proves one page of a chain query: heads, the bounds of the interval, and events in either order.
import { QedError } from '../../base/errors.ts';
import { indexKey, type ChainId } from '../../protocol/labels.ts';
import { entriesOf, type ChainProof } from '../../protocol/proofs/chain-proof.ts';
import {
  chainIdOf,
  createMatcher,
  isAfter,
  isBefore,
  resolveChainRequest,
  shortestChain,
  type ChainRequest,
  type ResolvedChainRequest,
} from '../../protocol/proofs/chain-query.ts';
import { type Snapshot } from '../../protocol/proofs/proof.ts';
import { checkPruned, keysQuery } from '../../trees/hyper/multiproof.ts';
import { corrupt } from '../balloon-rows.ts';
import { Chain, headerAt, linkAt } from './chain.ts';
import { createChainCache, type ChainCache } from './chain-cache.ts';
import { draftPage, eventAt, pinSnapshot, type Draft, type ProofSource } from '../event-page.ts';

type OpenedChain = Pick<ChainProof, 'index' | 'heads' | 'read'> & { readonly chain: Chain };

export function draftChain(
  source: ProofSource,
  input: ChainRequest,
  cache = createChainCache(source),
): Draft<ChainProof> {
  const request = resolveChainRequest(input);
  const { hash } = source.balloon.view;
  const snapshot = pinSnapshot(source, request.at);
  const tenant = source.tenantOf(request.tenant);
  if (request.tenant !== undefined && !tenant)
    throw new QedError('not-found', 'the log has no named tenants');
  const ids = request.chains.map((selector) => chainIdOf(hash, selector, tenant));
  const { chain, ...opened } =
    request.head === undefined
      ? openCurrent(source, cache, ids, request, snapshot)
      : openPinned(cache, ids[0]!, request.head, snapshot);
  // A scan must not evict the first pages of other chains.
  const reader =
    request.position === undefined
      ? cache
      : { ...cache, eventAt: (version: number) => eventAt(source, version) };
  const { bounds, candidates } = select(reader, chain, request);
  const matches = createMatcher(hash, request.match, tenant);
  const { wanted, fill, prove } = draftPage(
    source,
    snapshot,
    candidates,
    ({ version }) => request.payloads && (request.match.length === 0 || matches(headerAt(cache, version))),
    request.encoding,
  );
  return {
    wanted,
    finish(rows, sign) {
      const page = { ...opened, bounds, ...fill(rows, sign) };
      return { snapshot, proof: { ...page, history: prove(entriesOf(page)) } };
    },
  };
}

function openCurrent(
  source: ProofSource,
  cache: ChainCache,
  ids: readonly ChainId[],
  { read: requested, among }: ResolvedChainRequest,
  snapshot: Snapshot,
): OpenedChain {
  const { view, index: tree } = source.balloon;
  const keys = ids.map((id) => indexKey(view.hash, id));
  const index = tree.prune(keysQuery(keys));
  if (!checkPruned(view.hash, keysQuery(keys), index, snapshot.indexDigest))
    throw corrupt('the label index does not match its digest');
  const latest = keys.map((key) => tree.latest(key));
  const read = requested ?? shortestChain(latest.slice(0, among).map((head) => head?.count ?? 0));
  const heads = latest.map((head) => (head ? cache.eventAt(head.version) : null));
  return { index, heads, read, chain: new Chain(cache, ids[read]!, latest[read]) };
}

function openPinned(source: ChainCache, id: ChainId, version: number, snapshot: Snapshot): OpenedChain {
  const link = version <= snapshot.version && linkAt(source, id, version);
  // One error for all causes, so that it reveals nothing about events of other chains.
  if (!link)
    throw new QedError('bad-request', 'the head is not an event of this chain in the pinned snapshot');
  return {
    index: null,
    heads: [],
    read: 0,
    chain: new Chain(source, id, { version, count: link.position + 1 }),
  };
}

function select(source: ChainCache, chain: Chain, request: ResolvedChainRequest) {
  const { from, since, order, limit, position } = request;
  const momentOf = (version: number) => ({ version, time: source.entries.time(version) });
  // The interval is the positions in [start, end).
  const start = from || since ? chain.countWhile((version) => isBefore(momentOf(version), request)) : 0;
  const end = Math.max(
    start,
    chain.countWhile((version) => !isAfter(momentOf(version), request)),
  );
  if (position !== undefined && (position < start || position >= end))
    throw new QedError('bad-request', `position ${position} is outside the interval`);

  function eventOf(at: number) {
    const version = chain.at(at);
    return version === undefined ? null : source.eventAt(version);
  }

  const near = position ?? (order === 'asc' ? start : end - 1);
  const [step, available] = order === 'asc' ? [1, end - near] : [-1, near - start + 1];
  const candidates = Array.from({ length: Math.min(limit, available) }, (_, i) => eventOf(near + i * step)!);
  if (position !== undefined) return { candidates, bounds: null };
  const [first, last] = start < end ? [eventOf(start), eventOf(end - 1)] : [null, null];
  return { candidates, bounds: { before: eventOf(start - 1), first, last, after: eventOf(end) } };
}
