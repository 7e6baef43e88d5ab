// Consecutive entries of the log.
import { QedError } from '../../base/errors.ts';
import { equalBytes } from '../../crypto/encoding.ts';
import {
  accountList,
  LIST_ENTRIES_MAX,
  listsPayload,
  parseList,
  parseSelection,
  type ListDetail,
  type ListProof,
} from '../../protocol/proofs/list-proof.ts';
import { checkListedEntries, headerOf } from '../../protocol/proofs/listed-entry.ts';
import { accountPayloads, type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { malformed, readNumber, type Snapshot, object } from '../../protocol/proofs/proof.ts';
import { rangeCheck } from '../checks.ts';
import { countsCheck } from '../logged-event.ts';
import { type SavedContext, type SavedEvents, type SavedQuery } from '../saved/kind.ts';
import { applyHoldsToRange } from './holds.ts';
import { pagesAhead, type EventPage, type Query, type QueryContext, type QueryRequest } from './query.ts';

export interface PageRequest {
  readonly from: number;
  readonly limit: number;
  readonly detail: ListDetail;
  readonly order?: 'asc' | 'desc' | undefined;
}

/** A range of versions, with both ends included. */
export interface InclusiveRange {
  readonly from: number;
  readonly to: number;
}

interface PinnedContext extends QueryContext {
  readonly snapshot: Snapshot;
}

export const listPath = ({ from, limit, detail, order }: PageRequest): string =>
  `/events?from=${from}&limit=${limit}&detail=${detail}&encoding=compact${order === 'desc' ? '&order=desc' : ''}`;

/** Reads one page of consecutive events. The result is empty only past the end of the log. */
export function* pageQuery(
  path: string,
  request: PageRequest,
  context: QueryContext,
  predict?: (received: number) => readonly QueryRequest[],
): Query<readonly VerifiedEvent[]> {
  const { proof, signedSnapshot } = parseList(yield { request: { path } });
  if (predict) yield { ahead: predict(proof.entries.length) };
  if (proof.erasures) yield { further: proof.erasures.signedSnapshot };
  const events = accountList(
    proof,
    { ...request, ...context.clock() },
    signedSnapshot.snapshot,
    context.hash,
  );
  return yield* applyHoldsToRange(events, context);
}

const pinnedPath = (request: PageRequest, { snapshot }: PinnedContext): string =>
  `${listPath(request)}&at=${snapshot.version}`;

function pinnedPage(request: PageRequest, context: PinnedContext): Query<readonly VerifiedEvent[]> {
  return pageQuery(pinnedPath(request, context), request, context);
}

export function* rangeQuery(
  { from, to, order }: InclusiveRange & Pick<PageRequest, 'order'>,
  context: PinnedContext,
  pageSize = LIST_ENTRIES_MAX,
): Query<void, EventPage> {
  if (to > context.snapshot.version)
    throw new QedError('query-mismatch', `the snapshot ends before version ${to}`);
  const requestAt = (offset: number, limit: number): PageRequest => ({
    from: order === 'desc' ? to - offset : from + offset,
    limit,
    detail: 'payloads',
    order,
  });
  const count = to - from + 1;
  let done = 0;
  const predict = (received: number) =>
    pagesAhead(received, count - done, LIST_ENTRIES_MAX).map(({ offset, limit }) => ({
      path: pinnedPath(requestAt(done + offset, limit), context),
    }));
  while (done < count) {
    const request = requestAt(done, Math.min(pageSize, count - done));
    // Predict only full pages after the first, because other readers are likely to stop soon.
    const events = yield* pageQuery(
      pinnedPath(request, context),
      request,
      context,
      done > 0 && pageSize === LIST_ENTRIES_MAX ? predict : undefined,
    );
    yield { page: { events } };
    done += events.length;
  }
}

/** The events at a non-empty prefix of these versions, with the status of each payload. */
export function* selectionQuery(
  versions: readonly number[],
  context: PinnedContext,
): Query<EventPage & { readonly proof: ListProof }> {
  const { hash, clock, snapshot } = context;
  const body = { versions, at: snapshot.version };
  const { proof } = parseSelection(yield { request: { path: '/proofs/events', body } });
  const { entries, erasures, history } = proof;
  if (entries.length === 0 || entries.some(({ version }, i) => version !== versions[i]))
    throw new QedError('query-mismatch', 'the response has other versions than were requested');
  if (erasures) yield { further: erasures.signedSnapshot };
  const events = checkListedEntries(hash, entries, history, snapshot);
  events.forEach(headerOf);
  const page = { events, erasures, snapshot, isRequested: ({ kind }: VerifiedEvent) => listsPayload(kind) };
  return { events: yield* applyHoldsToRange(accountPayloads(page, clock(), hash), context), proof };
}

/** The first version at or after a time, by binary search: entry times never decrease. */
export function* timeQuery(time: number, context: PinnedContext): Query<number> {
  let from = 0;
  let to = context.snapshot.version + 1;
  while (from < to) {
    const middle = Math.floor((from + to) / 2);
    const [entry] = yield* pinnedPage({ from: middle, limit: 1, detail: 'entries' }, context);
    if (entry!.time < time) from = middle + 1;
    else to = middle;
  }
  return from;
}

/**
 * Throws unless the snapshot ends the batch of `version`. Any later snapshot covers the version
 * too, but only the batch's own snapshot has the same index digest.
 */
export function* batchQuery(version: number, context: PinnedContext): Query<void> {
  const [entry] = yield* pinnedPage({ from: version, limit: 1, detail: 'entries' }, context);
  if (!entry || !equalBytes(entry.indexDigest, context.snapshot.indexDigest))
    throw new QedError('query-mismatch', `the snapshot is from a later batch than version ${version}`);
}

export interface SavedRange extends InclusiveRange, SavedEvents {
  readonly kind: 'range';
}

export function* savedRange(json: unknown, context: SavedContext): SavedQuery<SavedRange> {
  const range = object('request', { from: readNumber, to: readNumber })(json);
  if (range.from > range.to) throw malformed('the range', 'is empty');
  yield* rangeQuery(range, context);
  const tally = context.tally();
  return {
    content: { kind: 'range', ...range, ...tally },
    checks: [rangeCheck(range), countsCheck(tally.payloads)],
  };
}
