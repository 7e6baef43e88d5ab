// The route that issues viewer tokens. The first one for a tenant may log the tenant secret.
import { z } from 'zod';
import { QedError } from '../../base/errors.ts';
import { encodeHex } from '../../crypto/encoding.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { hasScopeFor, hasValidKey, type Credential } from '../../http/auth.ts';
import { type App } from '../../http/create-server.ts';
import { jsonBody } from '../../http/request-body.ts';
import { tenant as tenantSchema } from '../../http/schemas.ts';
import { tenantFor } from '../../http/tenant-access.ts';
import { type Node } from '../../node/node.ts';
import { kindOfChainName } from '../../protocol/entry-kinds.ts';
import { checkLabelText } from '../../protocol/labels.ts';
import { TOKEN_SECONDS_MAX } from '../../protocol/limits.ts';
import { checkTenantName, tenantFromSecret } from '../../protocol/tenant.ts';
import { macKey, signToken } from './token.ts';

/** Keeps a token within the size limit of request headers. */
const LABEL_CHARS_MAX = 1_024;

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
  })
  .meta({ id: 'TokenRequest', examples: [{ label: 'actor:alice', ttlSeconds: 900 }] });

const tokenResponse = z
  .object({ token: z.string().describe('a JWT'), expiresAt: z.int().describe('Unix time in milliseconds') })
  .meta({ id: 'Token' });

export function tokenRoute(app: App, node: Node): void {
  app.post(
    '/tokens',
    {
      config: { scope: 'read-tenant' },
      schema: {
        tags: ['keys'],
        summary: 'Create a viewer token',
        description:
          'Needs a key with the scope `read`. The token reads one tenant until it expires ' +
          'or that key is rotated or revoked. It expires no later than that key.',
        body: tokenBody,
        response: { 201: tokenResponse },
      },
    },
    async (request, reply) => {
      const { credential } = request;
      const parent = parentHash(credential);
      const { tenant: requested, label, ttlSeconds } = jsonBody(tokenBody, request);
      const tenant = tenantFor(credential, requested);
      if (tenant !== undefined) checkTenantName(tenant);
      if (label !== undefined) checkLabelText(label);
      if (tenant !== undefined) await node.writer.ensureTenantSecret(credential.name);
      const key = macKey(node, parent, tenant);
      const { tenantSecret, credentials } = node.reader.view;
      const keyExpiresAt = credentials.get(credential.name)?.expiresAt ?? Infinity;
      const exp = Math.floor(Math.min(Date.now() + ttlSeconds * 1000, keyExpiresAt) / 1000);
      const tenantId =
        tenant === undefined || !tenantSecret
          ? undefined
          : encodeHex(tenantFromSecret(nativeHash, tenantSecret, tenant).id);
      const token = await signToken(key, { sub: credential.name, tenant, tenantId, label, exp });
      return reply.code(201).send({ token, expiresAt: exp * 1000 });
    },
  );
}

/**
 * The route's permission is not enough: it admits tokens, and any caller if payloads are public.
 */
function parentHash(credential: Credential): Uint8Array {
  if (credential.rejection) throw credential.rejection();
  if (credential.isToken) throw new QedError('forbidden', 'a token cannot create tokens');
  if (credential.digest && hasScopeFor(credential, 'read')) return credential.digest;
  throw new QedError(
    hasValidKey(credential) ? 'forbidden' : 'unauthorized',
    'creating a token needs an API key with the scope read',
  );
}
