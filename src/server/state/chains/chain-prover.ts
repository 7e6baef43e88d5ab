// Proves one page of a chain query: heads, the bounds of the interval, and events in either order.
import { QedError } from '../../../core/base/errors.ts';
import { indexKey, type ChainId } from '../../../core/protocol/labels.ts';
import { entriesOf, type ChainProof } from '../../../core/protocol/proofs/chain-proof.ts';
import {
  chainIdOf,
  createMatcher,
  PAGE_EVENTS_DEFAULT,
  resolveChainRequest,
  shortestChain,
  type ChainRequest,
  type ChainSelector,
  type ResolvedChainRequest,
} from '../../../core/protocol/proofs/chain-query.ts';
import { type Snapshot } from '../../../core/protocol/proofs/proof.ts';
import { checkPruned, keysQuery } from '../../../core/trees/hyper/multiproof.ts';
import { Chain, headerAt, linkAt } from './chain.ts';
import { both, type Reads } from './reads.ts';
import { draftPage, eventAt, pinSnapshot, type Draft, type ProofSource } from '../event-page.ts';
import { corrupt } from '../../storage/store.ts';

export interface ChainRead extends ChainRequest {
  /**
   * Called for each chain that has a head in the proof's snapshot, before anything of that chain is
   * read. Throws to refuse the request. A pinned request proves no heads, and skips this check.
   */
  readonly checkNonEmpty?: ((chain: ChainSelector) => void) | undefined;
}

type OpenedChain = Pick<ChainProof, 'index' | 'heads' | 'read'> & { readonly chain: Chain };

export function* draftChain(
  source: ProofSource,
  { checkNonEmpty, ...input }: ChainRead,
): Reads<Draft<ChainProof>> {
  const request = resolveChainRequest(input);
  const { hash } = source.balloon.view;
  const snapshot = pinSnapshot(source, request.at);
  const tenant = source.tenantOf(request.tenant);
  if (request.tenant !== undefined && !tenant)
    throw new QedError('not-found', 'the log has no named tenants');
  const ids = request.chains.map((selector) => chainIdOf(hash, selector, tenant));
  const { chain, ...opened } =
    request.head === undefined
      ? yield* openCurrent(source, ids, { ...request, checkNonEmpty }, snapshot)
      : yield* openPinned(source, ids[0]!, request.head, snapshot);
  const { bounds, candidates } = yield* select(source, chain, request, snapshot);
  const matches = createMatcher(hash, request.match, tenant);
  const { wanted, fill, prove } = draftPage(
    source,
    snapshot,
    candidates,
    ({ version }) => request.payloads && (request.match.length === 0 || matches(headerAt(source, version))),
    request.encoding,
  );
  return {
    wanted,
    proven: [snapshot, ...entriesOf({ ...opened, bounds, events: candidates })].map(({ version }) => version),
    finish(rows, sign) {
      const page = { ...opened, bounds, ...fill(rows, sign) };
      return { snapshot, proof: { ...page, history: prove(entriesOf(page)) } };
    },
  };
}

/** Reads the index before it yields, because the index has only its current state. */
function* openCurrent(
  source: ProofSource,
  ids: readonly ChainId[],
  { chains, read: requested, among, checkNonEmpty }: ResolvedChainRequest & ChainRead,
  snapshot: Snapshot,
): Reads<OpenedChain> {
  const { view, index: tree } = source.balloon;
  const keys = ids.map((id) => indexKey(view.hash, id));
  const index = tree.prune(keysQuery(keys));
  if (!checkPruned(view.hash, keysQuery(keys), index, snapshot.indexDigest))
    throw corrupt('the label index does not match its digest');
  const latest = keys.map((key) => tree.latest(key));
  for (const [i, chain] of chains.entries()) if (latest[i]) checkNonEmpty?.(chain);
  const read = requested ?? shortestChain(latest.slice(0, among).map((head) => head?.count ?? 0));
  yield latest.flatMap((head) => (head ? [head.version] : []));
  const heads = latest.map((head) => (head ? eventAt(source, head.version) : null));
  return { index, heads, read, chain: new Chain(source, ids[read]!, latest[read]) };
}

function* openPinned(
  source: ProofSource,
  id: ChainId,
  version: number,
  snapshot: Snapshot,
): Reads<OpenedChain> {
  yield [version];
  const link = version <= snapshot.version && linkAt(source, id, version);
  // Use one error for all causes, so that it reveals nothing about events of other chains.
  if (!link)
    throw new QedError('bad-request', 'the head is not an event of this chain in the pinned snapshot');
  return {
    index: null,
    heads: [],
    read: 0,
    chain: new Chain(source, id, { version, count: link.position + 1 }),
  };
}

/** The first version of the snapshot that has at least this time, or its size. */
export function* versionAtTime({ entries }: ProofSource, time: number, snapshot: Snapshot): Reads<number> {
  if (time === 0) return 0;
  if (time > snapshot.time) return snapshot.version + 1;
  let [low, high] = entries.versionsAround(time);
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    yield [middle];
    if (entries.time(middle) < time) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The positions [start, end) of the events inside the interval. */
function* findInterval(source: ProofSource, chain: Chain, request: ResolvedChainRequest, snapshot: Snapshot) {
  const { from = 0, to = Infinity, since = 0, until = Infinity, order, limit, position } = request;
  const [first, after] = yield* both(
    versionAtTime(source, since, snapshot),
    versionAtTime(source, until + 1, snapshot),
  );
  // Capped, because the interval may turn out to be shorter than the page.
  const ahead = position === undefined ? Math.min(limit, PAGE_EVENTS_DEFAULT) : 0;
  const [start, end] = yield* both(
    chain.countBefore(Math.max(from, first), order === 'asc' ? ahead : 0),
    chain.countBefore(Math.min(to + 1, after), order === 'asc' ? 0 : -ahead),
  );
  return { start, end: Math.max(start, end) };
}

function* select(source: ProofSource, chain: Chain, request: ResolvedChainRequest, snapshot: Snapshot) {
  const { order, limit, position } = request;
  const { start, end } = yield* findInterval(source, chain, request, snapshot);
  if (position !== undefined && (position < start || position >= end))
    throw new QedError('bad-request', `position ${position} is outside the interval`);
  const near = position ?? (order === 'asc' ? start : end - 1);
  const [step, available] = order === 'asc' ? [1, end - near] : [-1, near - start + 1];
  const page = Array.from({ length: Math.min(limit, available) }, (_, i) => near + i * step);
  const edges = position === undefined ? [start - 1, start, end - 1, end].filter((at) => chain.has(at)) : [];
  const events = (yield* chain.versionsAt([...edges, ...page])).map((version) => eventAt(source, version));
  const candidates = events.slice(edges.length);
  if (position !== undefined) return { candidates, bounds: null };
  const edgeAt = (at: number) => events[edges.indexOf(at)] ?? null;
  const [first, last] = start < end ? [edgeAt(start), edgeAt(end - 1)] : [null, null];
  return { candidates, bounds: { before: edgeAt(start - 1), first, last, after: edgeAt(end) } };
}
