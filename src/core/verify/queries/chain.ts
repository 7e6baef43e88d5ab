// The pages of a chain.
import { parseChain } from '../../protocol/proofs/chain-proof.ts';
import {
  PAGE_EVENTS_MAX,
  resolveChainRequest,
  type ChainRequest,
} from '../../protocol/proofs/chain-query.ts';
import {
  accountChain,
  chainRequest,
  pageSpan,
  type ChainQuery,
  type VerifiedChain,
} from '../../protocol/proofs/chain-verify.ts';
import { applyHolds } from './holds.ts';
import { pagesAhead, type Query, type QueryContext, type QueryRequest } from './query.ts';

/**
 * Reads one page of a chain. This is the only reader of chains. It records that the result relies
 * on the log's index.
 */
export function* chainPage(query: ChainQuery, context: QueryContext): Query<VerifiedChain> {
  const { hash, clock, record } = context;
  const request = chainRequest(query);
  for (const chain of resolveChainRequest(request).chains) record.readChain(chain);
  const signed = parseChain(yield { request: post(request) });
  const cursor = query.pin?.cursor;
  // A reader that continues with the largest pages is scanning, so predict its next requests.
  if (cursor && query.limit === PAGE_EVENTS_MAX) {
    const { start, step, available } = pageSpan(query, cursor.bounds);
    const pages = pagesAhead(signed.proof.events.length, available, PAGE_EVENTS_MAX);
    yield {
      ahead: pages.map(({ offset, limit }) => post({ ...request, position: start + step * offset, limit })),
    };
  }
  if (signed.proof.erasures) yield { further: signed.proof.erasures.signedSnapshot };
  const page = accountChain(signed, { ...query, ...clock() }, hash);
  const events = yield* applyHolds(page.events, { ...context, owner: { tenant: query.tenant } });
  if (events === page.events) return page;
  const matched = new Set(page.matches.map(({ version }) => version));
  return { ...page, events, matches: events.filter(({ version }) => matched.has(version)) };
}

/** Yields the pages of a chain. `limit` applies from the second page on. */
export function* chainPages(
  first: ChainQuery | undefined,
  limit: number,
  context: QueryContext,
): Query<void, VerifiedChain> {
  for (let query = first; query;) {
    const page: VerifiedChain = yield* chainPage(query, context);
    yield { page };
    query = page.next && { ...page.next, limit };
  }
}

function post(request: ChainRequest): QueryRequest {
  return { path: '/proofs/label', body: { ...request, encoding: 'compact' } };
}
