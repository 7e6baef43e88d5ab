// Viewer tokens and console links. The tenant key and the vkey come from this client, never from
// the server, and are in the URL fragment, which reaches no access log.
import { QedError } from '../core/base/errors.ts';
import { fieldsOf } from '../core/base/json.ts';
import { encodeHex } from '../core/crypto/encoding.ts';
import { formatVkey } from '../core/crypto/vkey.ts';
import { formatViewerLink } from '../core/protocol/credential-text.ts';
import { TOKEN_PREFIX } from '../core/protocol/tenant.ts';
import { formatBoundCredential, tokenClaims } from '../core/verify/live/bound-credential.ts';
import { withOrigin, type Session } from './session.ts';
import { deadline, tenantName, type TenantOption } from '../core/verify/live/session.ts';
import { postJson } from '../core/verify/live/caller.ts';

export interface ViewerTokenOptions {
  /** The tenant whose events the token reads. Default: the client's tenant. */
  readonly tenant?: TenantOption;
  /** Restricts the token to the events with this label. */
  readonly label?: string;
  /** The token's lifetime in seconds, at most 3,600. Default: 900. */
  readonly ttlSeconds?: number | undefined;
  /** The node's URL as browsers reach it. Default: the configured endpoint that answered. */
  readonly consoleUrl?: string | undefined;
}

export interface ViewerToken {
  /** The token, to pass as `apiKey`. It includes the tenant's name and key. */
  readonly token: string;
  /** The link that opens the audit trail in the console. */
  readonly link: string;
  /** When the token expires, in Unix milliseconds. */
  readonly expiresAt: number;
}

export interface ViewerLink {
  readonly token: string;
  readonly vkey: string;
  readonly label: string | undefined;
}

/**
 * The form of a token. Checking it prevents the server from attaching a tenant key or link
 * parameters. Nodes reject a forged token only if they recognise it, and otherwise treat the
 * request as anonymous.
 */
const TOKEN = new RegExp(`^${TOKEN_PREFIX}[\\w-]*\\.[\\w-]+\\.[\\w-]+$`);

export async function createViewerToken(
  session: Session,
  firstEndpoint: string,
  options: ViewerTokenOptions = {},
): Promise<ViewerToken> {
  const { label, ttlSeconds, consoleUrl } = options;
  if (!session.head) throw new QedError('vkey-unknown', 'cannot create a viewer token without verification');
  const name = tenantName(options.tenant ?? session.tenant);
  // If only a discovered node answers, the token still works, but no better address is known.
  let endpoint = firstEndpoint;
  const request = {
    ...postJson('/tokens', { tenant: name, label, ttlSeconds }),
    isSmall: true,
    onEndpoint: consoleUrl === undefined ? (url: string) => void (endpoint = url) : undefined,
  };
  const until = deadline(session);
  // The link needs the current public key, which may have become the standby key.
  const response = await withOrigin(session, until, (origin) =>
    session.caller.callJson({ ...request, headers: { ...request.headers, ...origin } }, until),
  );
  const { token: jwt, expiresAt } = fieldsOf(response);
  if (typeof jwt !== 'string' || !TOKEN.test(jwt) || typeof expiresAt !== 'number')
    throw new QedError('server-failed', 'malformed response: expected a token and its expiry');
  // Resolve the tenant after the request, which logs the tenant secret of a new log.
  const tenant = await session.resolveTenant(options.tenant, { refetch: true });
  // A proxy can alter the request. Nodes enforce the claims, and reject a token with altered ones.
  // Without a subject, the response is not a token: it could be this client's API key.
  const claims = tokenClaims(jwt);
  if (!claims['sub'] || claims['tenant'] !== tenant?.name || claims['label'] !== label)
    throw new QedError('server-failed', 'the token is for another tenant or label than requested');
  // A restore can replace the tenant secret, and a stale key proves every event absent.
  if (claims['tenantId'] !== (tenant && encodeHex(tenant.id)))
    throw new QedError('server-failed', 'the tenant key does not match the log that issued the token', {
      hint: 'A restore may have replaced the tenant secret.',
    });
  const token = formatBoundCredential(jwt, tenant);
  const vkey = formatVkey(await session.head.key());
  return { token, link: formatViewerLink(consoleUrl ?? endpoint, token, vkey, label), expiresAt };
}

/**
 * Parses the fragment of a viewer link. Undefined for other fragments. A missing vkey is returned
 * as an empty string.
 */
export function parseViewerLink(fragment: string): ViewerLink | undefined {
  const fields = new URLSearchParams(fragment.replace(/^#/, ''));
  const token = fields.get('token');
  if (token === null) return undefined;
  return { token, vkey: fields.get('vkey') ?? '', label: fields.get('label') ?? undefined };
}
