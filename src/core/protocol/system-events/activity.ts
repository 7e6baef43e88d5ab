// Events that record the log's own use. They change no configuration.
import { encodeHex } from '../../crypto/encoding.ts';
import { KIND } from '../entry-kinds.ts';
import { TENANT_ID_BYTES } from '../tenant.ts';
import { isOidcName, parseWriter } from '../writer-identity.ts';
import {
  invalid,
  readBytes,
  readFields,
  readList,
  readNumber,
  readString,
  saltedCodec,
  type Salted,
} from './codec.ts';
import { type SystemEvent } from './system-event.ts';

const ACCESS_COUNTS_MAX = 1_000;
const TEXT_BYTES_MAX = 256;

export const isActivityKind = (kind: number): boolean => kind === KIND.membership || kind === KIND.access;

export interface MembershipChange {
  readonly action: string;
  readonly nodeId: string;
}

export const membershipEvent: SystemEvent<Salted<MembershipChange>> = {
  name: 'membership',
  kind: KIND.membership,
  ...saltedCodec<MembershipChange>(({ action, nodeId }) => ({
    action: readString(action, 'action', TEXT_BYTES_MAX),
    nodeId: readString(nodeId, 'nodeId', TEXT_BYTES_MAX),
  })),
};

/** The `tenantId` of reads that may have covered any tenant. */
export const ALL_TENANTS = 'all';

export interface AccessCount {
  /** The name of the caller's credential. Empty for unauthenticated callers. */
  readonly credential: string;
  readonly denied: number;
  readonly exports: number;
  readonly reads: number;
  /**
   * Whose events were read: a tenant ID in hex, or `ALL_TENANTS`. Absent for denials, for reads of
   * no tenant's events, and in the counts of earlier builds.
   */
  readonly tenantId?: string | undefined;
}

export interface AccessSummary {
  readonly counts: readonly AccessCount[];
  /** The start of the minute, in Unix milliseconds. */
  readonly minute: number;
  readonly nodeId: string;
}

export const accessEvent: SystemEvent<Salted<AccessSummary>> = {
  name: 'access',
  kind: KIND.access,
  ...saltedCodec<AccessSummary>(({ counts, minute, nodeId }) => ({
    counts: readList(counts, 'counts', ACCESS_COUNTS_MAX).map(readCount),
    minute: readNumber(minute, 'minute'),
    nodeId: readString(nodeId, 'nodeId', TEXT_BYTES_MAX),
  })),
};

function readCount(json: unknown): AccessCount {
  const fields = readFields(json, 'a count');
  const { credential, tenantId } = fields;
  if (
    typeof credential !== 'string' ||
    !(isOidcName(credential) || parseWriter(credential)?.credential === credential)
  )
    throw invalid('credential', 'is not the name of a key');
  const count = (name: string) => readNumber(fields[name], name);
  return {
    credential,
    denied: count('denied'),
    exports: count('exports'),
    reads: count('reads'),
    ...(tenantId !== undefined && { tenantId: readTenantId(tenantId) }),
  };
}

function readTenantId(json: unknown): string {
  return json === ALL_TENANTS ? json : encodeHex(readBytes(json, 'tenantId', TENANT_ID_BYTES));
}
