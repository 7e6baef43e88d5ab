// The route that issues viewer tokens. The first one for a tenant may log the tenant secret.
import { z } from 'zod';
import { QedError } from '../../../core/base/errors.ts';
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { hasScopeFor, hasValidKey, isApplication, type Credential } from '../../http-toolkit/auth.ts';
import { type App } from '../../http-toolkit/create-server.ts';
import { jsonBody } from '../../http-toolkit/request-body.ts';
import { tenant as tenantSchema } from '../../http-toolkit/schemas.ts';
import { tenantFor } from '../../http-toolkit/tenant-access.ts';
import { type Node } from '../../runtime/node.ts';
import { formatBoundCredential, formatViewerLink } from '../../../core/protocol/credential-text.ts';
import { kindOfChainName } from '../../../core/protocol/entry-kinds.ts';
import { checkLabelText } from '../../../core/protocol/labels.ts';
import { TOKEN_SECONDS_MAX } from '../../../core/protocol/limits.ts';
import { checkTenantName, tenantFromSecret } from '../../../core/protocol/tenant.ts';
import { signToken } from './token.ts';

/** Keeps a token within the size limit of request headers. */
const LABEL_CHARS_MAX = 1_024;
const URL_CHARS_MAX = 2_048;

/** The link adds a slash and a fragment, and goes to users, who must not see a password. */
function isConsoleUrl(text: string): boolean {
  if (!/^https?:\/\//i.test(text) || !URL.canParse(text)) return false;
  const { href, origin, pathname } = new URL(text);
  return href === origin + pathname;
}

const tokenBody = z
  .strictObject({
    tenant: tenantSchema,
    label: z
      .string()
      .max(LABEL_CHARS_MAX)
      .refine((label) => kindOfChainName(label) === undefined, 'must not name a type of system event')
      .optional()
      .describe('restricts the token to the events with this label'),
    ttlSeconds: z.int().min(1).max(TOKEN_SECONDS_MAX).default(900),
    consoleUrl: z
      .string()
      .max(URL_CHARS_MAX)
      .refine(isConsoleUrl, 'expected an http or https URL without credentials, a query or a fragment')
      .optional()
      .describe("the node's URL as browsers reach it; adds `link` to the response"),
  })
  .meta({ id: 'TokenRequest', examples: [{ tenant: 'acme', consoleUrl: 'https://log.example.org' }] });

const tokenResponse = z
  .object({
    token: z.string().describe('a JWT, for HTTP requests and to renew an open viewer'),
    link: z
      .string()
      .optional()
      .describe("opens the viewer, with the log's public key and the tenant key as this node reports them"),
    expiresAt: z.int().describe('Unix time in milliseconds'),
  })
  .meta({
    id: 'Token',
    examples: [
      { token: 'eyJ…', link: 'https://log.example.org/#token=eyJ…&vkey=…', expiresAt: Date.UTC(2026, 2, 1) },
    ],
  });

export function tokenRoute(app: App, node: Node): void {
  app.post(
    '/tokens',
    {
      config: { scope: 'read-tenant' },
      schema: {
        tags: ['audit trail'],
        operationId: 'createViewerToken',
        summary: 'Create a viewer token, and a link that opens the viewer',
        description:
          'Needs a key with the scope `application` or `read`. The token reads one tenant until it expires ' +
          'or that key is rotated or revoked. It expires no later than that key.',
        body: tokenBody,
        response: { 201: tokenResponse },
      },
    },
    async (request, reply) => {
      const { credential } = request;
      const parent = parentHash(credential);
      const { tenant: requested, label, ttlSeconds, consoleUrl } = jsonBody(tokenBody, request);
      const tenant = tenantFor(credential, requested);
      // The default tenant has the events of all customers whose tenant the application forgot.
      if (tenant === undefined && isApplication(credential) && node.reader.view.tenantSecret)
        throw new QedError(
          'tenant-required',
          "a key with the scope application must name the token's tenant",
          {
            hint: 'Pass a tenant. A link to the events without one needs an API key with the scope read, on the private address.',
          },
        );
      if (tenant !== undefined) checkTenantName(tenant);
      if (label !== undefined) checkLabelText(label);
      if (tenant !== undefined) await node.writer.ensureTenantSecret(credential.name);
      const { tenantSecret, credentials } = node.reader.view;
      const keyExpiresAt = credentials.get(credential.name)?.expiresAt ?? Infinity;
      const exp = Math.floor(Math.min(Date.now() + ttlSeconds * 1000, keyExpiresAt) / 1000);
      const bound =
        tenant === undefined || !tenantSecret
          ? undefined
          : tenantFromSecret(nativeHash, tenantSecret, tenant);
      const tenantId = bound && encodeHex(bound.id);
      const token = await signToken(node, parent, { sub: credential.name, tenant, tenantId, label, exp });
      const { vkey } = node.identity.signer;
      const link =
        consoleUrl &&
        formatViewerLink(new URL(consoleUrl).href, formatBoundCredential(token, bound), vkey, label);
      return reply.code(201).send({ token, link, expiresAt: exp * 1000 });
    },
  );
}

/** The route's permission is not enough: it admits tokens, and any caller if the log has no key. */
function parentHash(credential: Credential): Uint8Array {
  if (credential.isToken) throw new QedError('forbidden', 'a token cannot create tokens');
  if (credential.digest && hasScopeFor(credential, 'read-tenant')) return credential.digest;
  throw new QedError(
    hasValidKey(credential) ? 'forbidden' : 'unauthorized',
    'creating a token needs an API key with the scope read',
  );
}
