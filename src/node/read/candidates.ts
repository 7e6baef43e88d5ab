// Selects the candidates of a quick search. The caller authorizes the request.
//
// A request covers one window of versions, and ends earlier only if its page is full. Where it ends
// therefore never depends on events outside its scope, as a budget of time or bytes would.
import { QedError } from '../../base/errors.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { indexKey, type ChainId } from '../../protocol/labels.ts';
import { chainIdOf } from '../../protocol/proofs/chain-query.ts';
import { SIEVE_WINDOW, type SievePage } from '../../protocol/proofs/sieve-page.ts';
import { type Sieve } from '../../search/sieve.ts';
import { type VersionRange } from '../../storage/sealed/object.ts';
import { split } from '../../storage/segments/layout.ts';
import { type RowFilter } from '../../storage/segments/types.ts';
import { versionAtTime } from '../../state/chains/chain-prover.ts';
import { linkAt } from '../../state/chains/chain.ts';
import { both, runReads } from '../../state/chains/reads.ts';
import { pinSnapshot } from '../../state/event-page.ts';
import { type StateReader } from '../../state/state-machine.ts';

export interface CandidateRequest {
  readonly sieve: Sieve;
  /** Undefined for all tenants. */
  readonly owner?: RowFilter['owner'];
  /** An event without a payload can still match by one of these labels. */
  readonly labels: readonly string[];
  /** Inclusive versions and log times. */
  readonly from: number;
  readonly to: number;
  readonly since?: number | undefined;
  readonly until?: number | undefined;
  readonly order: 'asc' | 'desc';
  readonly limit: number;
  /** The last version of the snapshot. */
  readonly at: number;
}

export interface Candidates {
  /** Client events of the owner, in the requested order. At most `limit`. */
  readonly versions: readonly number[];
  /** What a page with the first `count` of them says about the other versions. */
  readonly restOf: (count: number) => Pick<SievePage, 'next' | 'unsearched'>;
}

/** Evicted payloads are fetched and verified, which takes ten times as long. */
const EVICTED_WINDOW = SIEVE_WINDOW / 8;
const HEADERS_PER_STEP = 512;

export async function findCandidates(
  state: StateReader,
  request: CandidateRequest,
  signal?: AbortSignal,
): Promise<Candidates> {
  const { sieve, owner, order, limit } = request;
  const tenant = state.tenantOf(owner?.tenant);
  if (owner?.tenant !== undefined && !tenant) throw new QedError('not-found', 'the log has no named tenants');
  const chainOf = (label: string | undefined) => chainIdOf(state.balloon.view.hash, { label }, tenant);
  const interval = await intervalOf(state, request);
  const window = windowOf(state, interval, order);
  const scope = owner && chainOf(owner.label);
  const sign = order === 'asc' ? 1 : -1;

  // These may match, so the client must learn that they are withheld. Listed before the scan,
  // because a payload that is refilled in between would be in neither list.
  const missing = (await state.payloads.missing(window.first, window.end - window.first)).filter(
    (version) => version < window.end,
  );
  const isInScope = (version: number) =>
    scope ? linkAt(state, scope, version) !== undefined : state.entries.kind(version) === KIND.client;
  const inScope = (versions: readonly number[]) => filterByHeader(state, versions, isInScope, signal);
  const unreadable = await inScope(missing);
  const stored = await state.payloads.scan({ ...window, sieve, owner, order, limit, signal });
  const edge = stored.length === limit ? stored.at(-1)! : order === 'asc' ? window.end - 1 : window.first;
  const scanned = order === 'asc' ? { ...window, end: edge + 1 } : { ...window, first: edge };
  const absent = await inScope(await state.payloads.absent(scanned));
  const labelled = await withLabel(state, absent, request.labels.map(chainOf), signal);
  // The names beside a payload are unverified. Only the header decides who may see an event.
  const found = new Set([...(scope ? await inScope(stored) : stored), ...labelled, ...unreadable]);
  const upTo = (last: number) => (version: number) => sign * version <= sign * last;
  const all = [...found].filter(upTo(edge)).sort((a, b) => sign * (a - b));

  function restOf(count: number) {
    const last = count < all.length ? all[count - 1]! : edge;
    return {
      next: last + sign >= interval.first && last + sign < interval.end ? last + sign : null,
      unsearched: absent.filter(upTo(last)).filter((version) => !found.has(version)).length,
    };
  }
  return { versions: all.slice(0, limit), restOf };
}

async function intervalOf(state: StateReader, request: CandidateRequest): Promise<VersionRange> {
  const { from, to, since = 0, until = Infinity, at } = request;
  const snapshot = await state.entries.load([at, at + 1], () => pinSnapshot(state, at));
  const times = both(versionAtTime(state, since, snapshot), versionAtTime(state, until + 1, snapshot));
  const [earliest, after] = await runReads(state.entries, [], times);
  const first = Math.max(from, earliest);
  return { first, end: Math.max(first, Math.min(to + 1, after)) };
}

function windowOf(
  { entries }: StateReader,
  { first, end }: VersionRange,
  order: 'asc' | 'desc',
): VersionRange {
  if (first === end) return { first, end };
  const start = order === 'asc' ? first : end - 1;
  const around = (width: number) => ({
    first: Math.max(first, start - (start % width)),
    end: Math.min(end, start - (start % width) + width),
  });
  const wide = around(SIEVE_WINDOW);
  return entries.isEvicted(wide.first) ? around(EVICTED_WINDOW) : wide;
}

/** Most terms name no label that an event has, and then cost nothing here. */
async function withLabel(
  state: StateReader,
  ascending: readonly number[],
  chains: readonly ChainId[],
  signal: AbortSignal | undefined,
): Promise<number[]> {
  if (ascending.length === 0) return [];
  const { balloon } = state;
  const headOf = (chain: ChainId) => balloon.index.latest(indexKey(balloon.view.hash, chain))?.version ?? -1;
  const used = chains.filter((chain) => headOf(chain) >= ascending[0]!);
  const hasLabel = (version: number) => used.some((chain) => linkAt(state, chain, version));
  return used.length === 0 ? [] : filterByHeader(state, ascending, hasLabel, signal);
}

async function filterByHeader(
  { entries, sealed }: StateReader,
  versions: readonly number[],
  test: (version: number) => boolean,
  signal: AbortSignal | undefined,
): Promise<number[]> {
  const found: number[] = [];
  for (const [from, to] of split(0, versions.length, HEADERS_PER_STEP)) {
    await sealed.codec.pause();
    signal?.throwIfAborted();
    const some = versions.slice(from, to);
    found.push(...(await entries.loadHeaders(some, () => some.filter(test))));
  }
  return found;
}
