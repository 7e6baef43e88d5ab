// The fields that all saved proofs share, and the caller's request that they are verified against.
import { QedError } from '../base/errors.ts';
import { encodeHex, equalBytes } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { formatVkey } from '../crypto/vkey.ts';
import { readTenantKey } from '../protocol/proofs/listed-entry.ts';
import { blind, tenantFromKey, type Tenant } from '../protocol/tenant.ts';
import { type ClockOptions } from '../verify/logged-event.ts';
import { type LabelQuery } from '../verify/queries/label-run.ts';
import { fetchQuorumProof, formatQuorum } from './quorum-proof.ts';
import { deadline, tenantName, type AcceptedSnapshot, type Session, type TenantOption } from './session.ts';

export const PROOF_FORMAT = 'qed-proof/v2';

export interface BundleQuery extends ClockOptions {
  /** SHA-256 of the expected payload. Default: taken from the file. */
  readonly eventDigest?: Uint8Array | undefined;
  /** The expected version. Default: taken from the file. */
  readonly version?: number | undefined;
  /** The expected label query. Default: taken from the file. */
  readonly label?: LabelQuery | undefined;
  /** The tenant of that event or label. Default: the default tenant. */
  readonly tenant?: TenantOption | undefined;
}

export async function formatBundle(
  session: Session,
  kind: string,
  fields: object,
  accepted: AcceptedSnapshot,
): Promise<object> {
  const quorum = await fetchQuorumProof(session, accepted, deadline(session));
  const vkey = session.trust ? formatVkey(session.trust.log) : null;
  return { format: PROOF_FORMAT, kind, vkey, ...fields, ...formatQuorum({ quorum }) };
}

export function formatTenant(tenant: Tenant | undefined): unknown {
  return tenant ? { name: tenant.name, key: encodeHex(tenant.key) } : null;
}

export function readTenant(hash: Hash, json: unknown): Tenant | undefined {
  return json === null ? undefined : tenantFromKey(hash, readTenantKey(json));
}

export function isExpectedTenant(found: Tenant | undefined, expected: TenantOption | undefined): boolean {
  return (
    found?.name === tenantName(expected) &&
    (typeof expected !== 'object' || equalBytes(found!.key, expected.key))
  );
}

/** The digest under which the expected event is logged. */
export function expectedDigest(hash: Hash, { eventDigest, tenant }: BundleQuery): Uint8Array | undefined {
  if (!eventDigest) return undefined;
  if (typeof tenant !== 'string') return blind(hash, eventDigest, tenant);
  throw new QedError(
    'tenant-key-missing',
    "cannot verify the membership of a tenant's event without the tenant key",
  );
}

export function alreadyBlinded(): QedError {
  return new QedError('bad-request', 'cannot verify the tenant: the proof is for the digest as given', {
    hint: 'Specify the payload or its SHA-256, or verify a blinded digest without a tenant.',
  });
}
