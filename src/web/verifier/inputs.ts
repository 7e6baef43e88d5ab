// Parses what the user tells the verifier. Nothing here comes from the file.
import { QedError, reasonOf } from '../../core/base/errors.ts';
import { type FileRequest } from '../../client/verify-file.ts';
import { decodeHex } from '../../core/crypto/encoding.ts';
import { portableHash } from '../../core/crypto/hash.ts';
import { checkLookupPayload, TENANT_KEY_BYTES } from '../../core/protocol/tenant.ts';
import { parseTrust, type TrustRoot } from '../../core/verify/trust.ts';

export interface EnteredKeys {
  readonly trusts: readonly TrustRoot[];
  /** Why the text is invalid. None of its keys is then trusted. */
  readonly problem?: string;
}

/** Reads public keys, each on a line of its own. Any other lines are one trust file. */
export function readKeys(text: string): EnteredKeys {
  const lines = text.split('\n').map((line) => line.trim());
  const isKey = (line: string) => /^[^#\s]\S*$/.test(line);
  // Keys leave empty lines, so that an error names the line that the user sees.
  const trustFile = lines.map((line) => (isKey(line) ? '\n' : `${line}\n`)).join('');
  try {
    return { trusts: [trustFile, ...lines.filter(isKey)].filter((one) => one.trim() !== '').map(parseTrust) };
  } catch (error) {
    return { trusts: [], problem: reasonOf(error) };
  }
}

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
