// Parses what the user tells the verifier. Nothing here comes from the file.
import { QedError } from '../../base/errors.ts';
import { type FileRequest } from '../../client/verify-file.ts';
import { decodeHex } from '../../crypto/encoding.ts';
import { portableHash } from '../../crypto/hash.ts';
import { checkLookupPayload, TENANT_KEY_BYTES } from '../../protocol/tenant.ts';

/** What the user expects of a file. An empty field is not compared. */
export interface Expectation {
  readonly query: string;
  /** The first and last day of the period, in UTC. */
  readonly since: string;
  readonly until: string;
  /** One clause per line, with ` OR ` between alternatives. */
  readonly labels: string;
  readonly tenant: string;
  readonly tenantKey: string;
  readonly event: Uint8Array | undefined;
}

export function requestOf(expectation: Expectation): FileRequest {
  const { query, since, until, labels, tenant: name, tenantKey, event } = expectation;
  const clauses = labels
    .split('\n')
    .filter((line) => line.trim() !== '')
    .map((line) => line.split(' OR ').map((label) => label.trim()));
  const key = decodeHex(tenantKey.trim(), TENANT_KEY_BYTES);
  if (tenantKey !== '' && (!key || name === ''))
    throw new QedError(
      'bad-request',
      `a tenant key is ${2 * TENANT_KEY_BYTES} hex digits, and needs the tenant name`,
    );
  return {
    eventDigest: event && portableHash.digest(checkLookupPayload(event)),
    query: query.trim() || undefined,
    since: since || undefined,
    until: until || undefined,
    label: clauses.length === 0 ? undefined : clauses,
    tenant: key ? { name, key } : name === '' ? undefined : name,
  };
}
