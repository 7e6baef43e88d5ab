// A bound credential is `<key or token>~<base64url tenant name>~<hex tenant key>`. The issuing
// client attaches the tenant, because a wrong key from the server would prove any chain empty.
import { QedError } from '../../base/errors.ts';
import { fieldsOf } from '../../base/json.ts';
import { decodeBase64, decodeHex, decodeJson, decodeUtf8 } from '../../crypto/encoding.ts';
import { isTenantName, TENANT_KEY_BYTES, type TenantKey, BOUND_KEY_PREFIX } from '../../protocol/tenant.ts';
import { tenantName, type TenantOption } from './session.ts';

export { formatBoundCredential } from '../../protocol/credential-text.ts';

export interface BoundCredential {
  /** The only part that is sent to the server. */
  readonly secret: string;
  readonly tenant: TenantKey | undefined;
}

/**
 * Matches a logged API key or a JWT, followed by the separator `~`. Local keys are free text, and
 * may contain that character.
 */
const ISSUED = /^(?:qed_[\w-]{43}|eyJ[\w-]+\.[\w-]+\.[\w-]+)~/;

/**
 * Splits a credential into its secret and tenant. An unbound credential is returned unchanged,
 * without a tenant.
 */
export function parseBoundCredential(text: string): BoundCredential {
  // HTTP would strip the whitespace, so the node would accept a key that the client has not
  // recognised.
  if (text !== text.trim()) throw new QedError('bad-request', 'the API key starts or ends with whitespace');
  const [, secret = '', encoded = '', hex = ''] = /^([^~]+)~([\w-]+)~([^~]+)$/.exec(text) ?? [];
  const name = decodeUrlText(encoded);
  const key = decodeHex(hex, TENANT_KEY_BYTES);
  if (key && isTenantName(name)) return { secret, tenant: { name, key } };
  if (!ISSUED.test(text)) return { secret: text, tenant: undefined };
  throw new QedError('bad-request', 'the tenant suffix of the credential is malformed', {
    hint: 'Copy the whole key or token, including both parts after "~".',
  });
}

/** True for a logged API key or a token, the only credentials that can be bound. */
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

/**
 * The label that a viewer token is limited to, if any. Undefined unless the secret is a viewer
 * token.
 */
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

/** Returns the secret to send, and the tenant of the client. */
export function readCredential(apiKey: string | undefined, given: TenantOption | undefined) {
  const { secret, tenant } = apiKey === undefined ? {} : parseBoundCredential(apiKey);
  if (!tenant) return { secret, tenant: given };
  if (given === undefined || tenantName(given) === tenant.name)
    return { secret, tenant: typeof given === 'object' ? given : tenant };
  throw new QedError(
    'bad-request',
    `cannot use tenant ${JSON.stringify(tenantName(given))}: the credential is bound to ${JSON.stringify(tenant.name)}`,
  );
}

export function isBound(secret: string): boolean {
  return isIssued(secret) && (secret.startsWith(BOUND_KEY_PREFIX) || 'tenant' in tokenClaims(secret));
}

/** True for a viewer token or a tenant's key, with or without its suffix. */
export function isBoundCredential(apiKey = ''): boolean {
  const { secret, tenant } = parseBoundCredential(apiKey);
  return tenant !== undefined || isBound(secret) || tokenScope(secret) !== undefined;
}
