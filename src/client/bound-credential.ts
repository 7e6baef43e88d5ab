// A bound credential is `<key or token>~<base64url tenant name>~<hex tenant key>`. The issuing
// client attaches the tenant, because a wrong key from the server would prove any chain empty.
import { QedError } from '../base/errors.ts';
import { fieldsOf } from '../base/json.ts';
import { decodeBase64, decodeHex, decodeJson, decodeUtf8 } from '../crypto/encoding.ts';
import { isTenantName, TENANT_KEY_BYTES, type TenantKey } from '../protocol/tenant.ts';

export { formatBoundCredential } from '../protocol/credential-text.ts';

export interface BoundCredential {
  /** The only part that is sent to the server. */
  readonly secret: string;
  readonly tenant: TenantKey | undefined;
}

/** A logged key or a JWT, followed by a separator. Local keys are free text and may contain one. */
const ISSUED = /^(?:qed_[\w-]{43}|eyJ[\w-]+\.[\w-]+\.[\w-]+)~/;

/** Returns an unbound credential unchanged, without a tenant. */
export function parseBoundCredential(text: string): BoundCredential {
  // HTTP would strip it, so the node would accept a key that the client has not recognised.
  if (text !== text.trim()) throw new QedError('bad-request', 'the API key starts or ends with whitespace');
  const [, secret = '', encoded = '', hex = ''] = /^([^~]+)~([\w-]+)~([^~]+)$/.exec(text) ?? [];
  const [name, key] = [decodeUrlText(encoded), decodeHex(hex, TENANT_KEY_BYTES)];
  if (key && isTenantName(name)) return { secret, tenant: { name, key } };
  if (!ISSUED.test(text)) return { secret: text, tenant: undefined };
  throw new QedError('bad-request', 'the tenant suffix of the credential is malformed', {
    hint: 'Copy the whole key or token, including both parts after "~".',
  });
}

/** True for a logged key or a token. Only these can be bound. */
export function isIssued(secret: string): boolean {
  return ISSUED.test(`${secret}~`);
}

/** The unverified claims of a viewer token. Empty for other secrets. */
export function tokenClaims(secret: string): Readonly<Record<string, unknown>> {
  const [, claims = ''] = /^eyJ[\w-]+\.([\w-]+)\.[\w-]+$/.exec(secret) ?? [];
  const fields = fieldsOf(decodeJson(decodeUrlText(claims) ?? ''));
  // Only OIDC tokens have an issuer. They are unbound, whatever else they claim.
  return 'iss' in fields ? {} : fields;
}

/** Undefined unless the secret is a viewer token. */
export function tokenScope(secret = ''): { readonly label: string | undefined } | undefined {
  const claims = tokenClaims(secret);
  if (Object.keys(claims).length === 0) return undefined;
  return { label: typeof claims['label'] === 'string' ? claims['label'] : undefined };
}

function decodeUrlText(encoded: string): string | undefined {
  const padded = encoded.padEnd(4 * Math.ceil(encoded.length / 4), '=');
  const bytes = decodeBase64(padded.replaceAll('-', '+').replaceAll('_', '/'));
  return bytes && decodeUtf8(bytes);
}
