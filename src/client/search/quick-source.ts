// The source of a quick search: the node runs the sieve, and proves each event that it selects.
// It can omit a match unnoticed, so unlike the other sources, this one proves no completeness.
import { QedError } from '../../base/errors.ts';
import { type ChainId } from '../../protocol/labels.ts';
import { linkIn } from '../../protocol/header.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { chainIdOf } from '../../protocol/proofs/chain-query.ts';
import { LIST_ENTRIES_DEFAULT, LIST_ENTRIES_MAX } from '../../protocol/proofs/list-proof.ts';
import { checkListedEntries, headerOf } from '../../protocol/proofs/listed-entry.ts';
import { accountPayloads, type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import {
  parseSievePage,
  SIEVE_LABELS_MAX,
  SIEVE_PATH,
  SIEVE_WINDOW,
} from '../../protocol/proofs/sieve-page.ts';
import { decisiveLabels } from '../../search/evaluate.ts';
import { mayHaveDateRule } from '../../search/rule-history.ts';
import { sieveOf } from '../../search/sieve.ts';
import {
  type EventPage,
  type Query,
  type QueryContext,
  type QueryRequest,
} from '../../verify/queries/query.ts';
import { queryContext, runPages } from '../run-query.ts';
import { type Session } from '../session.ts';
import { type Heads } from './heads.ts';
import { checkEvent, ofAllTenants } from './range-source.ts';
import { type SearchRequest, type Source, type SourcePage } from './source.ts';

/** A node sieves about this many versions in the time that a client needs to read one event. */
const VERSIONS_PER_EVENT = 50;
/** One request reads so many. */
const FEW_EVENTS = LIST_ENTRIES_MAX;
/** Fewer than the scans that a node runs for one credential. */
const WINDOWS_AHEAD = 3;

interface Interval {
  readonly from: number;
  readonly to: number;
}

/** Returns `complete` itself if the query has no sieve, or the index selects fewer events. */
export function quickSource(
  session: Session,
  request: SearchRequest,
  heads: Heads,
  complete: Source,
): Source {
  const { query, bounds, order, signal } = request;
  const { owner, pinned } = complete;
  const at = pinned.signedSnapshot.snapshot.version;
  const interval = { from: bounds.from ?? 0, to: Math.min(bounds.to ?? Infinity, at) };
  const sieve = sieveOf(query, (field) => mayHaveDateRule(owner?.history, field));
  const labels = decisiveLabels(query);
  const isSparse = complete.total <= Math.max(FEW_EVENTS, (interval.to - interval.from) / VERSIONS_PER_EVENT);
  const isIndexed = complete.equivalent !== undefined || (complete.isNarrowed === true && isSparse);
  // The node selects only client events.
  if (!sieve || request.kinds.length > 0 || labels.length > SIEVE_LABELS_MAX) return complete;
  if (isIndexed || complete.total === 0) return complete;
  // Also under a wrong tenant key, for which the node's selection would look forged.
  if (complete.isScopeEmpty) return { ...complete, isSelected: true, pages: () => [] };

  const context = queryContext(session);
  const label = session.token?.label;
  const isPartial = Math.min(request.limit, request.budget) <= LIST_ENTRIES_DEFAULT;
  const body = {
    sieve,
    labels,
    ...(owner ? { tenant: owner.tenant?.name, label } : { allTenants: true }),
    since: bounds.since,
    // A later event may state an earlier time, so `until` bounds only log time.
    until: request.time === 'log' ? bounds.until : undefined,
    order,
    limit: isPartial ? LIST_ENTRIES_DEFAULT : LIST_ENTRIES_MAX,
    at,
    encoding: 'compact',
  };
  const scope = owner && chainIdOf(context.hash, { label }, owner.tenant);
  const openPage = owner
    ? (events: readonly VerifiedEvent[]) => {
        for (const event of events) checkEvent(context.hash, event, owner);
        return () => owner;
      }
    : ofAllTenants(session, heads, signal);

  async function* pages(): AsyncGenerator<SourcePage, void> {
    const candidates = candidatePages({ body, interval, order, scope, readsAhead: !isPartial }, context);
    for await (const { events, reached, unsearched } of runPages(session, candidates, { pinned, signal }))
      yield { events, reached, unsearched, ownerOf: await openPage(events), proofs: () => [] };
  }

  return { ...complete, isSelected: true, count: undefined, pages };
}

interface Selection {
  readonly body: object;
  readonly interval: Interval;
  readonly order: 'asc' | 'desc';
  /** The chain that has every event of the scope. Undefined across tenants. */
  readonly scope: ChainId | undefined;
  readonly readsAhead: boolean;
}

/** Yields each version at most once, in order, and only from the scope. */
export function* candidatePages(
  { body, interval, order, scope, readsAhead }: Selection,
  { hash, clock }: QueryContext,
): Query<void, EventPage & { readonly reached: number; readonly unsearched: number }> {
  const [step, start, last] =
    order === 'asc' ? [1, interval.from, interval.to] : [-1, interval.to, interval.from];
  const requestFrom = (version: number) => ({
    path: SIEVE_PATH,
    body: { ...body, ...interval, [order === 'asc' ? 'from' : 'to']: version },
  });
  const offsetOf = (version: number) => (order === 'asc' ? version : version + 1) % SIEVE_WINDOW;
  /** Assumes that no page fills up, so that each request starts a window. */
  function predict(version: number, count: number): QueryRequest[] {
    if (count === 0 || step * (version - last) > 0) return [];
    const width = order === 'asc' ? SIEVE_WINDOW - offsetOf(version) : offsetOf(version) || SIEVE_WINDOW;
    return [requestFrom(version), ...predict(version + step * width, count - 1)];
  }
  if (readsAhead) yield { ahead: predict(start, WINDOWS_AHEAD) };
  for (let position: number | null = start; position !== null;) {
    const { proof, signedSnapshot } = parseSievePage(yield { request: requestFrom(position) });
    const { entries, erasures, history, unsearched } = proof;
    const next: number | null = proof.next;
    const reached = next === null ? last : next - step;
    const sequence = [position - step, ...entries.map(({ version }) => version), reached + step];
    const isOrdered = sequence.every((version, i) => i === 0 || step * (version - sequence[i - 1]!) > 0);
    if (!isOrdered || next === position || (next !== null && step * (next - last) > 0))
      throw new QedError('query-mismatch', 'the selected events are repeated, out of order or out of range');
    if (next !== null && readsAhead) yield { ahead: predict(next, offsetOf(next) === 0 ? WINDOWS_AHEAD : 1) };
    if (erasures) yield { further: erasures.signedSnapshot };
    const { snapshot } = signedSnapshot;
    const events = checkListedEntries(hash, entries, history, snapshot);
    for (const event of events) {
      const header = headerOf(event);
      if (event.kind !== KIND.client || (scope && !linkIn(header, event.kind, scope)))
        throw new QedError('query-mismatch', `version ${event.version} is outside the scope of the search`);
    }
    const page = { events, erasures, snapshot, isRequested: () => true };
    yield { page: { events: accountPayloads(page, clock(), hash), reached, unsearched } };
    position = next;
  }
}
