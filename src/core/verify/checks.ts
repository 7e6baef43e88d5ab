// The checks that clients perform, and their descriptions. Responses and saved files are reported
// in the same words, whether by the SDK, a command or the console.
import { decideVerdict, hasPassed, type CheckResult } from '../base/verdict.ts';
import { encodeHex } from '../crypto/encoding.ts';
import { type Policy } from '../crypto/policy.ts';
import { formatVkey, type Verifier } from '../crypto/vkey.ts';
import { describeVersions } from '../base/describe-versions.ts';
import { QedError } from '../base/errors.ts';
import { type PayloadCounts } from '../protocol/proofs/payloads.ts';
import { type IndexClaim, type IndexReliance } from './index-reliance.ts';
import { type Claim, type ProofRecord } from './proof-record.ts';
import { listCaveats, type Caveat, type ScopedVerdict } from './caveats.ts';

export type CheckName =
  | 'signature'
  | 'quorum'
  | 'freshness'
  | 'append'
  | 'event'
  | 'label'
  | 'search'
  | 'completeness'
  | 'sieve'
  | 'inclusion'
  | 'tenant'
  | 'payloads'
  | 'range'
  | 'batch'
  | 'consistency'
  | 'comparison'
  | 'evidence';

export interface Check extends CheckResult<CheckName>, IndexReliance {
  readonly payloads?: PayloadCounts;
}

export interface ClientVerdict extends ScopedVerdict<Check>, IndexReliance {
  /** The number of payloads with each status, if payloads were requested. */
  readonly payloads?: PayloadCounts;
}

export interface Checked {
  /** Shorthand for `verdict.status === 'verified'`. */
  readonly verified: boolean;
  readonly verdict: ClientVerdict;
}

/** The caller's settings that add checks to every request. */
export interface Requirements {
  readonly trust: { readonly policy?: Policy | undefined } | undefined;
  readonly maxAgeMs?: number | undefined;
  /** How the call has read the log. Undefined only if it could read no chain. */
  readonly record?: ProofRecord | undefined;
}

export function needsQuorum(policy: Policy | undefined): boolean {
  return policy !== undefined && policy.quorum.kind !== 'none';
}

/**
 * The check for an audit trail without events, under a tenant key that does not derive from the
 * proven secret.
 */
export const UNCONFIRMED_KEY: Check = {
  name: 'tenant',
  status: 'partial',
  code: 'tenant-unproven',
  message: 'no event confirms the tenant key yet, and a wrong one would also find nothing',
};

/**
 * The one place that turns checks, and the record of what was read, into a verdict.
 *
 * Without a trusted key all results are discarded, because every proof relies on a signature.
 * `caveats` are only for what the caller did not request: a denied check is an incomplete result.
 * `claim` says what the result asserts, so that a scan can lift its reliance on the index.
 */
export function conclude(
  { trust, maxAgeMs, record }: Requirements,
  requested: readonly CheckName[],
  results: readonly Check[],
  caveats: readonly Caveat[] = [],
  claim?: Claim,
): Checked {
  const required: CheckName[] = ['signature', ...requested];
  const notChecked: Caveat[] = [];
  if (needsQuorum(trust?.policy)) required.push('quorum');
  else notChecked.push('witness-quorum');
  if (maxAgeMs === undefined) notChecked.push('freshness');
  else required.push('freshness');
  const payloads = results.find((check) => check.payloads)?.payloads;
  const missing = payloads?.labelsMissing;
  if (missing) notChecked.push({ code: 'label-names', count: missing });
  const hasExpired = (payloads?.expired ?? 0) > 0;
  if (hasExpired && !record?.hasCheckedHolds) notChecked.push('holds-and-extensions');
  const checks = trust ? results : [];
  const reliesOnIndex =
    checks.find((check) => check.reliesOnIndex)?.reliesOnIndex ??
    (trust && record?.reliance(claim, hasExpired));
  if (reliesOnIndex) notChecked.push('log-index');
  if (checks.includes(UNCONFIRMED_KEY)) notChecked.push('tenant-key');
  const verdict = {
    ...decideVerdict(
      required,
      checks.map(({ payloads: _payloads, reliesOnIndex: _claim, ...check }) => check),
    ),
    ...(reliesOnIndex && { reliesOnIndex }),
    ...(payloads && { payloads }),
    ...listCaveats([...notChecked, ...caveats]),
  };
  return { verified: verdict.status === 'verified', verdict };
}

/** The verdict before any check has run. */
export const UNCHECKED = conclude({ trust: undefined }, [], []).verdict;

export function passed(name: CheckName, message: string, reliesOnIndex?: IndexClaim): Check {
  return { name, status: 'verified', message, ...(reliesOnIndex && { reliesOnIndex }) };
}

export function signatureCheck(log: Verifier, size: number): Check {
  return passed('signature', `checkpoint of size ${size}, trusted key ${formatVkey(log)}`);
}

export const QUORUM_CHECK = passed(
  'quorum',
  'the witnesses of the policy cosigned this checkpoint or an extension of it',
);

interface ProvenEvent {
  readonly eventDigest: Uint8Array;
  readonly exists: boolean;
  readonly version: number | null;
  readonly queryVersion: number;
}

export function inclusionCheck(eventDigest: Uint8Array, version: number): Check {
  return passed('event', `${encodeHex(eventDigest)} is at version ${version}`);
}

/**
 * The tenant check of a membership proof. Only a header names the tenant, and a default-tenant
 * writer can log a tenant's digest. A proof of presence alone therefore leaves the tenant check
 * incomplete.
 */
export function unprovenTenant(isPresent: boolean, tenant: unknown): readonly Check[] {
  if (!isPresent || tenant === undefined) return [];
  const message = "only a receipt or a query of the tenant's events proves that the event is in this tenant";
  return [{ name: 'tenant', status: 'incomplete', code: 'tenant-unproven', message }];
}

export function membershipCheck({ eventDigest, exists, version, queryVersion }: ProvenEvent): Check {
  if (exists && version !== null)
    return { ...inclusionCheck(eventDigest, version), reliesOnIndex: 'the first version' };
  return passed(
    'event',
    `${encodeHex(eventDigest)} is NOT in the log up to version ${queryVersion}`,
    'absence',
  );
}

export function membershipsCheck(present: number, requested: number): Check {
  const claim =
    present === 0 ? 'absence' : present === requested ? 'the first version' : 'absence or the first version';
  return passed('event', `${present} of ${requested} events are in the log`, claim);
}

interface Interval {
  readonly from: number;
  readonly to: number;
}

export function appendCheck({ from, to }: Interval): Check {
  return passed('append', `the request is logged at ${describeVersions(from, to)}`);
}

/**
 * The error for a check that did not pass. It is a class, because a server can send any code, and a
 * stream must not retry past this error.
 */
export class IncompleteError extends QedError {}

/** Throws for a check that did not pass, unless the caller opted in or disabled verification. */
export function requireComplete(
  {
    trust,
    allowIncomplete,
  }: Pick<Requirements, 'trust'> & { readonly allowIncomplete?: boolean | undefined },
  checks: readonly CheckResult[],
  hint?: string,
): void {
  if (!trust || allowIncomplete === true) return;
  const open = checks.filter(({ status }) => !hasPassed(status));
  if (!open[0]) return;
  const causes = open.map(({ name, message }) => `could not verify the ${name}: ${message}`);
  throw new IncompleteError(open[0].code ?? 'result-incomplete', causes.join('; '), { hint });
}

export function rangeCheck(interval: Interval): Check {
  return passed('range', `all entries ${describeInterval(interval)}`);
}

export function consistencyCheck(start: number, end: number): Check {
  return passed('consistency', `the log at version ${end} extends the log at version ${start}`);
}

export function describeInterval({ from, to }: Interval): string {
  return from > to ? 'in the requested interval, which is empty' : `from version ${from} to ${to}`;
}
