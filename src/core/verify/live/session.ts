// What the verifier of a live log is given: access to the log, what to trust, and the clock. It has
// no I/O, timer or clock of its own.
import { fieldOf } from '../../base/json.ts';
import { type SignedSnapshot } from '../../protocol/proofs/proof.ts';
import { type Primitives } from '../../protocol/proofs/verify.ts';
import { type TrustRoot } from '../trust.ts';
import { QedError } from '../../base/errors.ts';
import { type Check } from '../checks.ts';
import { type PolicyViews, type TenantReference, type ScannedPolicy } from '../queries/query.ts';
import { type VerifiedHead } from './verified-head.ts';
import { type QuorumTracker } from './witness-quorum.ts';
import { type Tenant, type TenantKey } from '../../protocol/tenant.ts';
import { type LogCaller } from './caller.ts';
import { type ProofRecord } from '../proof-record.ts';

export interface VerifierSession {
  readonly caller: LogCaller;
  /** Tracks the newest verified snapshot. Undefined if verification is disabled. */
  readonly head: VerifiedHead | undefined;
  readonly trust: TrustRoot | undefined;
  /** Tracks what the witnesses have cosigned. Undefined without a policy. */
  readonly quorumTracker: QuorumTracker | undefined;
  /** Maximum age of the latest snapshot: by quorum time with a policy, else by the log's clock. */
  readonly maxAgeMs: number | undefined;
  readonly primitives: Primitives;
  readonly now: () => number;
  readonly sleep: (milliseconds: number, signal?: AbortSignal) => Promise<void>;
  readonly defer: (task: () => void) => void;
  readonly timeoutMs: number;
  readonly allowIncomplete: boolean;
  /** The credential name that receipts must show. */
  readonly writer: string | undefined;
  readonly payloadsAsOf: Date | undefined;
  /** The scope of the viewer token, if the client has one: a tenant, or one label in it. */
  readonly token: { readonly label: string | undefined } | undefined;
  /** True for a viewer token or a tenant's key. They may read chains, but not list versions. */
  readonly isBound: boolean;
  /** True for an application's key. It may read the chains of any tenant, but not list versions. */
  readonly isApplication: boolean;
  /** The tenant of calls that name none. */
  readonly tenant: TenantOption | undefined;
  /**
   * Returns the tenant with its key: the caller's, or one derived from the proven secret. A restore
   * can replace that secret. This client would notice the conflict with its head, but another would
   * prove false absences, so a key that is passed on needs `refetch`.
   */
  readonly resolveTenant: (
    tenant?: TenantOption | null,
    options?: { readonly refetch: boolean },
  ) => Promise<Tenant | undefined>;
}

/** The session of one call, from `withRecord`. */
export interface RecordedSession extends VerifierSession {
  readonly record: ProofRecord;
  /** Undefined if the credential may not read retention policies. */
  readonly holds: HoldReader | undefined;
}

/**
 * Reads legal holds from the index, for one call. A scan may report its policies before or after
 * the holds are read.
 */
export interface HoldReader {
  /** The retention policies that apply to these tenants in `pinned`. */
  readonly viewsOf: (
    tenants: readonly TenantReference[],
    pinned: AcceptedSnapshot,
    signal: AbortSignal | undefined,
  ) => Promise<PolicyViews>;
  /**
   * Reports the policies that a scan has found. Once the call has used `viewsOf`, both
   * methods throw if the index lacks one of these policies.
   */
  readonly crossCheck: (
    policies: readonly ScannedPolicy[],
    pinned: AcceptedSnapshot,
    signal: AbortSignal | undefined,
  ) => Promise<void>;
}

export interface AcceptedSnapshot {
  readonly signedSnapshot: SignedSnapshot;
  /**
   * A snapshot that equals or extends `signedSnapshot`, with the quorum that the policy requires.
   */
  readonly cosigned: SignedSnapshot | undefined;
  /** A snapshot that equals or precedes `signedSnapshot`, whose quorum supplies the time. */
  readonly earlier?: SignedSnapshot | undefined;
  /** The checks that ran. */
  readonly checks: readonly Check[];
}

/**
 * A tenant's name, or its name and key. A name alone requires an unbound credential, which can
 * fetch the tenant secret.
 */
export type TenantOption = string | TenantKey;

/**
 * The name of a tenant. Throws for a value of another type: JavaScript callers are not
 * type-checked, and such a value would select the default tenant.
 */
export function tenantName(tenant: TenantOption | undefined): string | undefined {
  if (tenant === undefined || typeof tenant === 'string') return tenant;
  const name = fieldOf(tenant, 'name');
  if (typeof name === 'string' && ArrayBuffer.isView(fieldOf(tenant, 'key'))) return name;
  throw new QedError('bad-request', 'a tenant must be one name, as a string, or { name, key }');
}

/** The tenant of a read; undefined for the default tenant, which a call names with `null`. */
export function selectTenant(
  session: Pick<VerifierSession, 'tenant'>,
  given: TenantOption | null | undefined,
): TenantOption | undefined {
  if (given !== null) return given ?? session.tenant;
  if (session.tenant === undefined) return undefined;
  throw new QedError('bad-request', 'cannot read the default tenant: the client has a named tenant');
}

/** The deadline for a call that starts now. */
export function deadline({ now, timeoutMs }: VerifierSession): number {
  return now() + timeoutMs;
}
