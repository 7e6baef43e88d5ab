// Looks up one event in the log of a tenant.
import { QedError } from '../base/errors.ts';
import { rejectUnknownOptions, SWITCH } from '../base/options.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { checkDigest } from '../protocol/arguments.ts';
import { blind } from '../protocol/tenant.ts';
import {
  fetchMembership,
  type Membership,
  type MembershipQuery,
  type TenantReadOptions,
} from './proof-requests.ts';
import { queryPages } from './query-pages.ts';
import { bytesOf, type Session } from './session.ts';

export async function membership(
  session: Session,
  query: MembershipQuery,
  { tenant }: TenantReadOptions = {},
): Promise<Membership> {
  const { hash } = session.primitives;
  const target = typeof query === 'string' || ArrayBuffer.isView(query) ? { event: query } : query;
  rejectUnknownOptions('membership', target, {
    event: true,
    eventDigest: true,
    orBlinded: SWITCH,
    version: true,
  });
  if ('event' in target && 'eventDigest' in target)
    throw new QedError('bad-request', 'membership: specify an event or its digest, not both');
  const eventDigest = 'eventDigest' in target ? target.eventDigest : hash.digest(bytesOf(target.event));
  checkDigest(eventDigest);
  const resolved = await session.resolveTenant(tenant);
  const lookUp = (digest: Uint8Array) => fetchMembership(session, digest, target.version, resolved);
  const found = await lookUp(blind(hash, eventDigest, resolved));
  if (found.exists || !resolved || !('orBlinded' in target) || target.orBlinded !== true) return found;
  const logged = await lookUp(eventDigest);
  if (logged.version === null) return found;
  // The proof shows only the first occurrence, which may be in another tenant.
  const range = { tenant, since: logged.version, order: 'asc', digestsOnly: true } as const;
  for await (const { events } of queryPages(session, [], range))
    if (events.some((event) => equalBytes(event.eventDigest, eventDigest))) return logged;
  return found;
}
