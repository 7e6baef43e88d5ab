// The presence or absence of an event digest.
import { QedError } from '../../base/errors.ts';
import { encodeHex, equalBytes } from '../../crypto/encoding.ts';
import { type Hash } from '../../crypto/hash.ts';
import { checkVersion } from '../../protocol/arguments.ts';
import {
  checkMemberships,
  parseMemberships,
  type FoundEvent,
  type SignedMemberships,
} from '../../protocol/proofs/multiproof.ts';
import {
  parseMembership,
  readDigest,
  readFields,
  readNumber,
  readText,
  type SignedMembership,
  object,
} from '../../protocol/proofs/proof.ts';
import { checkMembership } from '../../protocol/proofs/verify.ts';
import { membershipCheck, unprovenTenant } from '../checks.ts';
import {
  alreadyBlinded,
  expectedDigest,
  OTHER_KEY_MEANING,
  tenantOmitted,
  type SavedContext,
  type SavedQuery,
} from '../saved/kind.ts';
import { type Query } from './query.ts';

export interface ProvenMembership extends SignedMembership {
  readonly eventDigest: Uint8Array;
  /** True if the log contained the event at `queryVersion`. */
  readonly exists: boolean;
  /** The event's first version, even if it is after the requested one. */
  readonly version: number | null;
  readonly queryVersion: number;
}

/** The hash to verify with, or `'unverified'` for a client that has disabled verification. */
type Checker = Hash | 'unverified';

export function* membershipQuery(
  eventDigest: Uint8Array,
  version: number | undefined,
  hash: Checker,
): Query<ProvenMembership> {
  if (version !== undefined) checkVersion(version);
  const body = { eventDigest: encodeHex(eventDigest), version };
  const { proof, signedSnapshot } = parseMembership(yield { request: { path: '/proofs/membership', body } });
  if (hash !== 'unverified') checkMembership(proof, eventDigest, signedSnapshot.snapshot, hash);
  const last = signedSnapshot.snapshot.version;
  const queryVersion = version ?? last;
  if (queryVersion > last)
    throw new QedError('query-mismatch', `the proof ends at version ${last}, before ${queryVersion}`);
  const exists = proof.version !== null && proof.version <= queryVersion;
  return { proof, signedSnapshot, eventDigest, exists, version: proof.version, queryVersion };
}

export interface ProvenMemberships extends SignedMemberships {
  /** The first entry of each event, or null if absent, in request order. */
  readonly events: readonly (FoundEvent | null)[];
}

export function* membershipsQuery(digests: readonly Uint8Array[], hash: Checker): Query<ProvenMemberships> {
  const eventDigests = digests.map(encodeHex);
  const request = { path: '/proofs/membership/bulk', body: { eventDigests } };
  const { proof, signedSnapshot } = parseMemberships(yield { request });
  if (hash !== 'unverified') checkMemberships(proof, digests, signedSnapshot.snapshot, hash);
  const found = new Map(proof.events.map((event) => [encodeHex(event.eventDigest), event]));
  return { proof, signedSnapshot, events: eventDigests.map((digest) => found.get(digest) ?? null) };
}

export interface SavedMembership extends ProvenMembership {
  readonly kind: 'membership';
  /** When `version` was logged, by the log's clock. */
  readonly time: number | null;
}

const UNMATCHED = {
  name: 'event',
  status: 'incomplete',
  code: 'tenant-unproven',
  message: `the proof is for another event, or has another tenant key than the given one. ${OTHER_KEY_MEANING}`,
} as const;

/** Every event is absent under a wrong tenant key, and only an event can confirm the right one. */
const UNCONFIRMED_IN_FILE = {
  name: 'tenant',
  status: 'partial',
  code: 'tenant-unproven',
  message: 'the file cannot confirm the tenant key, and a wrong one would also find nothing',
} as const;

export function* savedMembership(
  json: unknown,
  { expected, hash }: SavedContext,
): SavedQuery<SavedMembership> {
  const { tenantName, ...request } = readFields(json, 'request');
  const { eventDigest: digest, version } = object('request', {
    eventDigest: readDigest,
    version: readNumber,
  })(request);
  const name = tenantName === undefined ? undefined : readText(tenantName, 'tenantName');
  if (expected.tenant !== undefined && expected.eventDigest && equalBytes(digest, expected.eventDigest))
    throw alreadyBlinded();
  const wanted = expectedDigest(hash, expected) ?? digest;
  // Without the tenant's key, a blinded digest can neither match an event nor contradict it.
  if (name !== undefined && expected.tenant === undefined && !equalBytes(wanted, digest))
    throw tenantOmitted({ name });
  // The file has no tenant key, so another event cannot be told from another key.
  const isUnmatched =
    typeof expected.tenant === 'object' && expected.tenant.name === name && !equalBytes(wanted, digest);
  const found = yield* membershipQuery(isUnmatched ? digest : wanted, expected.version ?? version, hash);
  const isKeyUnconfirmed =
    !found.exists && expected.tenant !== undefined && expected.eventDigest !== undefined;
  const tenantChecks = isKeyUnconfirmed
    ? [UNCONFIRMED_IN_FILE]
    : unprovenTenant(found.exists, expected.tenant);
  return {
    content: { kind: 'membership', ...found, time: found.proof.entry?.time ?? null },
    checks: isUnmatched ? [UNMATCHED] : [membershipCheck(found), ...tenantChecks],
    caveats: isKeyUnconfirmed ? ['tenant-key'] : [],
    assumed: expected.eventDigest ? undefined : 'event',
  };
}
