// A match as the SDK returns it.
import { type LoggedEvent, asLogged } from '../../verify/logged-event.ts';
import { equalBytes } from '../../crypto/encoding.ts';
import { headerOf } from '../../protocol/proofs/listed-entry.ts';
import { type Hit, type SearchRequest } from './source.ts';
import { type VerifierSession } from '../../verify/live/session.ts';

export interface Match extends LoggedEvent {
  /** The time that the event states, or else its log time. In Unix milliseconds. */
  readonly eventTime: number;
  /** The time by which the search filters and sorts: `eventTime`, or `time` with `time: 'log'`. */
  readonly searchTime: number;
}

export function matchOf({ trust }: VerifierSession, hit: Hit, request: SearchRequest): Match {
  return Object.assign(asLogged(hit.event, trust !== undefined), {
    eventTime: hit.searched.time(),
    searchTime: timeOfHit(hit, request),
    tenant: tenantOf(hit),
  });
}

/**
 * The name of a match's tenant. An erasure removes the name, but the header keeps the tenant's ID,
 * which identifies a tenant that the caller named.
 */
function tenantOf({ event, owner: { tenant } }: Hit): string | undefined {
  if (event.tenant) return event.tenant.name;
  return tenant && equalBytes(headerOf(event).tenantId, tenant.id) ? tenant.name : undefined;
}

export const timeOfHit = ({ event, searched }: Hit, { time }: SearchRequest): number =>
  time === 'log' ? event.time : searched.time();
