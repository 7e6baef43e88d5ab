// Looks up one event in the log of a tenant.
import { QedError } from '../base/errors.ts';
import { rejectUnknownOptions, SWITCH } from '../base/options.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { checkDigest } from '../protocol/arguments.ts';
import { blind, type Tenant } from '../protocol/tenant.ts';
import { passed, TENANT_CAVEAT } from './checks.ts';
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
  if (!resolved) return found;
  if (found.exists) return checkTenant(session, found, resolved);
  if (!('orBlinded' in target) || target.orBlinded !== true) return found;
  const logged = await lookUp(eventDigest);
  if (logged.version === null) return found;
  // The proof shows only the first occurrence, which may be in another tenant.
  const range = { tenant, since: logged.version, order: 'asc', digestsOnly: true } as const;
  for await (const { events } of queryPages(session, [], range))
    if (events.some((event) => equalBytes(event.eventDigest, eventDigest)))
      return logged.exists ? checkTenant(session, logged, resolved) : logged;
  return found;
}

/**
 * A default-tenant writer can log any digest, so the entry must be in the tenant's chain. If the
 * credential cannot read the chain, the verdict lists the tenant as not checked.
 */
async function checkTenant(session: Session, found: Membership, tenant: Tenant): Promise<Membership> {
  if (!found.verified) return found;
  const [version, name] = [found.version!, JSON.stringify(tenant.name)];
  const range = { tenant, since: version, until: version, digestsOnly: true };
  let count = 0;
  try {
    for await (const { events } of queryPages(session, [], range)) count += events.length;
  } catch (error) {
    if (error instanceof QedError && ['unauthorized', 'forbidden'].includes(error.code)) return found;
    throw error;
  }
  if (count === 0)
    throw new QedError(
      'tenant-unproven',
      `the digest was first logged outside tenant ${name}, at version ${version}`,
      { hint: "The tenant may have logged the event later. Search the tenant's events instead." },
    );
  const checks = [...found.verdict.checks, passed('tenant', `version ${version} is in tenant ${name}`)];
  const notChecked = found.verdict.notChecked.filter((one) => one !== TENANT_CAVEAT);
  return { ...found, verdict: { ...found.verdict, checks, notChecked } };
}
