// The range of the first screen's chart. Without any filter, the node counts only the latest
// events, so that opening a large log costs it no more than a small one. The range is one of
// versions, not of time: neither an import of old events nor a quiet month leaves it empty.
import { type ReadClient } from '../../client/client.ts';
import { searchOptionsOf, type ExplorerQuery } from './query.ts';

/** Maximum number of counts that narrow the range of one tenant. */
const COUNTS_MAX = 8;
/** An estimate aims at this share of the limit, so that the first one usually fits. */
const AIM = 0.9;

export interface Recent {
  /** The first version of the range. */
  readonly from: number;
  /** The log time of the first event in the range. */
  readonly loggedAt: number;
}

/**
 * Finds the range with at most `eventsMax` of the scope's latest events. Undefined if the scope has
 * no more than that. `to` is the version of the newest.
 */
export async function findRecent(
  client: ReadClient,
  query: ExplorerQuery,
  to: number,
  eventsMax: number,
  signal: AbortSignal | undefined,
): Promise<Recent | undefined> {
  if (to < eventsMax) return undefined;
  const options = { ...searchOptionsOf(query), to, signal };
  let span = query.tenant === undefined ? eventsMax : to + 1;
  for (let i = 0; i < COUNTS_MAX && span > eventsMax; i++) {
    // The positions in a tenant's chain give this count without reading events.
    const count = await client.search('', { ...options, from: to + 1 - span, notes: false }).count();
    if (count <= eventsMax) break;
    span = Math.ceil((span * AIM * eventsMax) / count);
  }
  const from = to + 1 - span;
  if (from === 0) return undefined;
  for await (const { time } of client.quickSearch('', { ...options, from, order: 'asc', limit: 1 }))
    return { from, loggedAt: time };
  return undefined;
}
