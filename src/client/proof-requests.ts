// Fetches proofs, snapshots and node status. With trust, each proof is verified against the request
// before it is returned.
import {
  parseIncremental,
  formatSignedSnapshot,
  parseSignedSnapshot,
  type IncrementalProof,
  type SignedSnapshot,
} from '../protocol/proofs/proof.ts';
import { verifyIncremental } from '../protocol/proofs/verify.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { QedError } from '../base/errors.ts';
import { rejectUnknownOptions } from '../base/options.ts';
import { readInfo, type Info } from './responses.ts';
import { type ApiRequest } from './transport/request-retry.ts';
import {
  conclude,
  consistencyCheck,
  membershipCheck,
  unprovenTenant,
  type Check,
  type Checked,
  passed,
} from '../verify/checks.ts';
import {
  membershipQuery,
  membershipsQuery,
  type ProvenMembership,
  type ProvenMemberships,
} from '../verify/queries/membership.ts';
import { batchQuery } from '../verify/queries/range.ts';
import { tlogProofOf } from '../verify/saved/tlog-proof.ts';
import { queryContext, runQuery } from './run-query.ts';
import { anchorTlogProof, saveProof, treeOf, type Savable } from './save.ts';
import {
  fetchIncremental,
  bytesOf,
  deadline,
  get,
  notRolledBack,
  acceptSnapshot,
  type Content,
  type Event,
  type Session,
  type AcceptedSnapshot,
  type TenantOption,
} from './session.ts';
import { blind, checkLookupPayload, type Tenant } from '../protocol/tenant.ts';
import { checkEventsQuery } from '../protocol/proofs/multiproof.ts';
import { checkVersion } from '../protocol/arguments.ts';

type EventQuery =
  | { readonly event: Content }
  | {
      readonly eventDigest: Uint8Array;
      /** Also matches the blinded digest shown for a tenant's event. Default: false. */
      readonly orBlinded?: boolean | undefined;
    };

/**
 * A string or bytes, or an object with the event or its digest and an optional version. An object
 * that was passed to `add` must be wrapped: `{ event: object }`.
 */
export type MembershipQuery =
  | Event
  | (EventQuery & {
      /** Queries the log as of this version. Default: the latest. */
      readonly version?: number | undefined;
    });

export interface Membership extends ProvenMembership, Checked, Savable {
  /** The proof in the C2SP tlog-proof format. Throws for an absence. */
  readonly saveTlogProof: () => Promise<string>;
}

/**
 * Proves that the log at `end` extends the log at `start`.
 *
 * Only batch boundaries are signed, so with trust both versions are rounded up to the end of their
 * batch.
 */
export interface Incremental extends Checked, Savable {
  readonly start: number;
  readonly end: number;
  readonly proof: IncrementalProof;
  /** Undefined without trust. */
  readonly signedSnapshots: { readonly start: SignedSnapshot; readonly end: SignedSnapshot } | undefined;
}

export interface SnapshotFound extends SignedSnapshot, Checked, Savable {}

export interface TenantReadOptions {
  /** Default: the tenant of the client. */
  readonly tenant?: TenantOption | undefined;
}

export async function fetchMembership(
  session: Session,
  eventDigest: Uint8Array,
  version: number | undefined,
  tenant: Tenant | undefined,
): Promise<Membership> {
  const query = membershipQuery(eventDigest, version, session.trust ? session.primitives.hash : 'unverified');
  const { result, pinned, inputs } = await runQuery(session, query);
  const { signedSnapshot, cosigned = signedSnapshot } = pinned;
  const request = { eventDigest: encodeHex(eventDigest), version: result.queryVersion };
  const checks = [...pinned.checks, membershipCheck(result), ...unprovenTenant(result.exists, tenant)];
  return {
    ...result,
    ...conclude(session, ['event'], checks),
    save: () => saveProof(session, [{ kind: 'membership', request, pinned, inputs }]),
    saveTlogProof: async () =>
      anchorTlogProof(session, tlogProofOf(result), treeOf(signedSnapshot), cosigned),
  };
}

export async function incremental(session: Session, start: number, end: number): Promise<Incremental> {
  checkVersion(start);
  checkVersion(end);
  if (start > end) throw new QedError('range-reversed', `version ${start} is after version ${end}`);
  const until = deadline(session);
  if (session.head === undefined) {
    const proof = parseIncremental(await fetchIncremental(session, start, end, until));
    const save = () =>
      Promise.reject(new QedError('vkey-unknown', 'cannot save an incremental proof without a vkey'));
    return { start, end, proof, save, signedSnapshots: undefined, ...conclude(session, ['consistency'], []) };
  }
  const further = await fetchSnapshot(session, start, until);
  const accepted = await fetchSnapshot(session, end, until);
  const [first, last] = [further.signedSnapshot, accepted.signedSnapshot];
  const batches = [
    ...(await checkBatch(session, start, further)),
    ...(await checkBatch(session, end, accepted)),
  ];
  const versions = { start: first.snapshot.version, end: last.snapshot.version };
  const json = await fetchIncremental(session, versions.start, versions.end, until);
  verifyIncremental(json, { start: first.snapshot, end: last.snapshot }, session.primitives);
  const signedSnapshots = { start: first, end: last };
  const checks = [
    ...accepted.checks,
    ...(await checkFreshness(session, until)),
    consistencyCheck(versions.start, versions.end),
    ...batches,
  ];
  const request = { start: versions.start };
  const inputs = [{ response: formatSignedSnapshot(first) }, { further }];
  return {
    ...versions,
    proof: parseIncremental(json),
    signedSnapshots,
    save: () => saveProof(session, [{ kind: 'incremental', request, pinned: accepted, inputs }]),
    ...conclude(session, ['consistency'], checks),
  };
}

export async function snapshot(session: Session, version?: number): Promise<SnapshotFound> {
  if (version !== undefined) checkVersion(version);
  const until = deadline(session);
  const accepted = await fetchSnapshot(session, version, until);
  const freshness = version === undefined ? [] : await checkFreshness(session, until);
  const { signedSnapshot, checks } = accepted;
  const batch = version === undefined ? [] : await checkBatch(session, version, accepted);
  const save = () => saveProof(session, [{ kind: 'snapshot', request: {}, pinned: accepted, inputs: [] }]);
  return { ...signedSnapshot, save, ...conclude(session, [], [...checks, ...freshness, ...batch]) };
}

/** If the entry is denied, the check is incomplete, because a proxy can forge the denial. */
async function checkBatch(session: Session, version: number, pinned: AcceptedSnapshot): Promise<Check[]> {
  const last = pinned.signedSnapshot.snapshot;
  if (session.head === undefined || version === last.version) return [];
  try {
    await runQuery(session, batchQuery(version, { ...queryContext(session), snapshot: last }), { pinned });
    return [];
  } catch (error) {
    if (!(error instanceof QedError) || !['unauthorized', 'forbidden'].includes(error.code)) throw error;
    const message = `no permission to read the entry that links version ${version} to this batch; use an unbound read key, or request version ${last.version}`;
    return [{ name: 'batch', status: 'incomplete', code: error.code, message }];
  }
}

/** For a request about the past, a maximum age means that a recent state must extend the result. */
async function checkFreshness(session: Session, until: number): Promise<readonly Check[]> {
  if (session.maxAgeMs === undefined) return [];
  return (await fetchSnapshot(session, undefined, until)).checks.filter(({ name }) => name === 'freshness');
}

export function latest(session: Session): Promise<AcceptedSnapshot> {
  return fetchSnapshot(session, undefined, deadline(session));
}

async function fetchSnapshot(
  session: Session,
  version: number | undefined,
  until: number,
): Promise<AcceptedSnapshot> {
  const request = get(`/snapshots/${version ?? 'latest'}`);
  if (version === undefined) {
    return notRolledBack(session, (target, since) => fetchVerified(target, request, since, until));
  }
  const accepted = await fetchVerified(session, request, -1, until);
  const signed = accepted.signedSnapshot;
  if (signed.snapshot.version >= version) return accepted;
  const message = `the snapshot ends at version ${signed.snapshot.version} and does not cover ${version}`;
  throw new QedError('query-mismatch', message);
}

async function fetchVerified(
  session: Session,
  request: ApiRequest,
  since: number,
  until: number,
): Promise<AcceptedSnapshot> {
  const signed = parseSignedSnapshot(await session.caller.callJson(request, until));
  return acceptSnapshot(session, signed, since, until);
}

export async function info(session: Session): Promise<Info> {
  return readInfo(await session.caller.callJson(get('/info'), deadline(session)));
}

export type EventsQuery = readonly Content[] | { readonly eventDigests: readonly Uint8Array[] };

export interface Memberships extends ProvenMemberships, Checked {}

/** Proves membership of up to 1,000 events or digests in one request. */
export async function fetchMemberships(
  session: Session,
  requested: EventsQuery,
  options: TenantReadOptions,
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
  const found = result.events.filter(Boolean).length;
  const check = passed('event', `${found} of ${digests.length} events are in the log`);
  const checks = [...pinned.checks, check, ...unprovenTenant(found > 0, tenant)];
  return { ...result, ...conclude(session, ['event'], checks) };
}
