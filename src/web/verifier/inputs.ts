// Parses what the user tells the verifier. Nothing here comes from the file.
import { QedError } from '../../base/errors.ts';
import { type FileRequest } from '../../client/verify-file.ts';
import { decodeHex } from '../../crypto/encoding.ts';
import { type Trust } from '../../protocol/proofs/verify.ts';
import { portableHash } from '../../crypto/hash.ts';
import { checkLookupPayload, TENANT_KEY_BYTES } from '../../protocol/tenant.ts';
import { parseTrustInput, trustOf } from '../console/trust.ts';

/** A vkey, or a policy with a `log` line. */
export function parseTrust(text: string): Trust {
  if (/^quorum\s/m.test(text) && !/^\s*log\s/m.test(text))
    throw new QedError('key-malformed', 'the policy needs a "log" line with the log key');
  return trustOf(parseTrustInput(text, ''));
}

/** An empty field is not compared. */
export interface Expectation {
  /** One clause per line, with ` OR ` between alternatives. */
  readonly labels: string;
  readonly tenant: string;
  readonly tenantKey: string;
  readonly event: Uint8Array | undefined;
}

export function requestOf({ labels, tenant: name, tenantKey, event }: Expectation): FileRequest {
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
    label: clauses.length === 0 ? undefined : clauses,
    tenant: key ? { name, key } : name === '' ? undefined : name,
  };
}
