// Looks up events in the log of a tenant.
import { hasCode, QedError } from '../core/base/errors.ts';
import { omitUndefined, rejectUnknownOptions, SWITCH } from '../core/base/options.ts';
import { decideVerdict } from '../core/base/verdict.ts';
import { equalBytes, encodeHex } from '../core/crypto/encoding.ts';
import { checkDigest } from '../core/protocol/arguments.ts';
import { blind, checkLookupPayload, type Tenant } from '../core/protocol/tenant.ts';
import {
  passed,
  type Checked,
  conclude,
  membershipCheck,
  membershipsCheck,
  UNCONFIRMED_KEY,
  unprovenTenant,
} from '../core/verify/checks.ts';
import { checkTenantKey } from './find.ts';
import { withRecord } from '../core/verify/live/recorded-session.ts';
import { requireScopeOfAbsence } from './read-scope.ts';
import { queryPages } from './query-pages.ts';
import { bytesOf, type Payload } from './session.ts';
import { type ReadScope } from '../core/verify/live/read-scope.ts';
import {
  membershipQuery,
  membershipsQuery,
  type ProvenMembership,
  type ProvenMemberships,
} from '../core/verify/queries/membership.ts';
import { tlogProofOf } from '../core/verify/saved/tlog-proof.ts';
import { runQuery } from '../core/verify/live/run-query.ts';
import { anchorTlogProof, saveProof, treeOf, type Savable } from './save.ts';
import { checkEventsQuery } from '../core/protocol/proofs/multiproof.ts';
import { type RecordedSession } from '../core/verify/live/session.ts';

type EventQuery =
  | { readonly payload: Payload }
  | {
      readonly eventDigest: Uint8Array;
      /** Also matches the blinded digest shown for a tenant's event. Default: false. */
      readonly orBlinded?: boolean | undefined;
    };

/**
 * A string or bytes, or an object with the payload or its digest and an optional version. An object
 * that was passed to `add` must be wrapped: `{ payload: object }`.
 */
export type MembershipQuery =
  | Uint8Array
  | string
  | (EventQuery & {
      /** Queries the log as of this version. Default: the latest. */
      readonly version?: number | undefined;
    });

export interface Membership extends ProvenMembership, Checked, Savable {
  /** The proof in the C2SP tlog-proof format. Throws for an absence. */
  readonly saveTlogProof: () => Promise<string>;
}

export type EventsQuery = readonly Payload[] | { readonly eventDigests: readonly Uint8Array[] };

export interface Memberships extends ProvenMemberships, Checked {}

export async function membership(
  session: RecordedSession,
  query: MembershipQuery,
  scope: ReadScope = {},
): Promise<Membership> {
  const { tenant } = scope;
  const { hash } = session.primitives;
  const target = typeof query === 'string' || ArrayBuffer.isView(query) ? { payload: query } : query;
  rejectUnknownOptions('membership', target, {
    payload: true,
    eventDigest: true,
    orBlinded: SWITCH,
    version: true,
  });
  if ('payload' in target && 'eventDigest' in target)
    throw new QedError('bad-request', 'membership: specify a payload or its digest, not both');
  const given =
    'eventDigest' in target ? target.eventDigest : hash.digest(checkLookupPayload(bytesOf(target.payload)));
  checkDigest(given);
  // Copy the query now, because the caller may reuse it.
  const eventDigest = new Uint8Array(given);
  const { version } = target;
  const orBlinded = 'orBlinded' in target && target.orBlinded === true;
  const resolved = await session.resolveTenant(tenant);
  const lookUp = (digest: Uint8Array) => fetchMembership(session, digest, version, resolved);
  const found = await lookUp(blind(hash, eventDigest, resolved));
  if (!found.exists) await requireScopeOfAbsence(session, 'membership', scope);
  if (!resolved) return found;
  if (found.exists) return checkTenant(session, found, [found.version!], resolved);
  if (!orBlinded) return checkAbsence(session, found, scope);
  const logged = await lookUp(eventDigest);
  if (logged.version === null) return checkAbsence(session, found, scope);
  // The proof shows only the first occurrence, which may be in another tenant.
  const range = omitUndefined({ tenant, from: logged.version, order: 'asc', digestsOnly: true });
  for await (const { events } of queryPages(session, [], range))
    if (events.some((event) => equalBytes(event.eventDigest, eventDigest)))
      return logged.exists ? checkTenant(session, logged, [logged.version], resolved) : logged;
  return checkAbsence(session, found, scope);
}

async function fetchMembership(
  session: RecordedSession,
  eventDigest: Uint8Array,
  version: number | undefined,
  tenant: Tenant | undefined,
): Promise<Membership> {
  const query = membershipQuery(eventDigest, version, session.trust ? session.primitives.hash : 'unverified');
  const { result, pinned, inputs } = await runQuery(session, query);
  const { signedSnapshot, cosigned = signedSnapshot } = pinned;
  const request = {
    eventDigest: encodeHex(eventDigest),
    version: result.queryVersion,
    tenantName: tenant?.name,
  };
  const checks = [...pinned.checks, membershipCheck(result), ...unprovenTenant(result.exists, tenant)];
  return {
    ...result,
    ...conclude(session, ['event'], checks),
    save: () => saveProof(session, [{ kind: 'membership', request, pinned, inputs }]),
    saveTlogProof: async () =>
      anchorTlogProof(session, tlogProofOf(result), treeOf(signedSnapshot), cosigned),
  };
}

/** Proves membership of up to 1,000 events or digests in one request. */
export async function memberships(
  session: RecordedSession,
  requested: EventsQuery,
  options: ReadScope = {},
): Promise<Memberships> {
  const { hash } = session.primitives;
  if ('eventDigests' in requested) rejectUnknownOptions('memberships', requested, { eventDigests: true });
  const digests =
    'eventDigests' in requested
      ? requested.eventDigests
      : requested.map((event) => hash.digest(checkLookupPayload(bytesOf(event))));
  checkEventsQuery(digests);
  const copies = digests.map((digest) => new Uint8Array(digest));
  const tenant = await session.resolveTenant(options.tenant);
  const eventDigests = copies.map((digest) => blind(hash, digest, tenant));
  const query = membershipsQuery(eventDigests, session.trust ? hash : 'unverified');
  const { result, pinned } = await runQuery(session, query);
  const versions = result.events.flatMap((event) => event?.version ?? []);
  if (versions.length < digests.length) await requireScopeOfAbsence(session, 'memberships', options);
  const check = membershipsCheck(versions.length, digests.length);
  const checks = [...pinned.checks, check, ...unprovenTenant(versions.length > 0, tenant)];
  const found = { ...result, ...conclude(session, ['event'], checks) };
  if (!tenant) return found;
  return versions.length > 0
    ? checkTenant(session, found, versions, tenant)
    : checkAbsence(session, found, options);
}

/**
 * Makes an absence partial unless the tenant key is confirmed, because every event is absent under
 * a wrong key. A denied query confirms nothing.
 */
async function checkAbsence<Found extends Checked>(
  session: RecordedSession,
  found: Found,
  scope: ReadScope,
): Promise<Found> {
  if (!session.trust) return found;
  const doubts = await checkTenantKey(withRecord(session), scope).catch((error: unknown) => {
    if (hasCode(error, 'unauthorized', 'forbidden')) return [UNCONFIRMED_KEY];
    throw error;
  });
  if (doubts.length === 0) return found;
  return { ...found, ...conclude(session, ['event'], [...found.verdict.checks, ...doubts]) };
}

/**
 * Proves that the events belong to the tenant. A default-tenant writer can log any digest, so the
 * entries must be in the tenant's chain. If the query is denied, the verdict stays incomplete,
 * because a proxy can forge the denial.
 */
async function checkTenant<Found extends Checked>(
  session: RecordedSession,
  found: Found,
  versions: readonly number[],
  tenant: Tenant,
): Promise<Found> {
  if (!session.trust) return found;
  const name = JSON.stringify(tenant.name);
  const open = new Set(versions.toSorted((a, b) => a - b));
  for (const from of open) {
    // One query covers consecutive versions.
    let to = from;
    while (open.has(to + 1)) to++;
    try {
      for await (const { events } of queryPages(session, [], { tenant, from, to, digestsOnly: true }))
        for (const { version } of events) open.delete(version);
    } catch (error) {
      if (hasCode(error, 'unauthorized', 'forbidden')) return found;
      throw error;
    }
    if (open.has(from))
      throw new QedError(
        'tenant-unproven',
        `the digest was first logged outside tenant ${name}, at version ${from}`,
        { hint: "The tenant may have logged the event later. Search the tenant's events instead." },
      );
  }
  const subject = versions.length === 1 ? `version ${versions[0]} is` : `${versions.length} events are`;
  const checks = found.verdict.checks.map((check) =>
    check.name === 'tenant' ? passed('tenant', `${subject} in tenant ${name}`) : check,
  );
  const verdict = { ...found.verdict, ...decideVerdict(['tenant'], checks) };
  return { ...found, verified: verdict.status === 'verified', verdict };
}
