// Key management. It needs `admin`, which includes every scope and is never bound to a tenant, so
// no key can grant more than it has.
import { type FastifyRequest, type FastifySchema } from 'fastify';
import { z } from 'zod';
import { hasCode, QedError } from '../../../core/base/errors.ts';
import { Mutex } from '../../../core/base/mutex.ts';
import { hasKeys, type Access } from '../../http-toolkit/auth.ts';
import { type App } from '../../http-toolkit/create-server.ts';
import { jsonBody } from '../../http-toolkit/request-body.ts';
import { tenant, version } from '../../http-toolkit/schemas.ts';
import { validate } from '../../http-toolkit/validation.ts';
import { type Node } from '../../runtime/node.ts';
import { credentialStatus, EXPIRES_AT_MAX } from '../../../core/protocol/system-events/credential.ts';
import { SCOPES, type LoggedCredential } from '../../../core/protocol/system-events/log-view.ts';
import { isName, LOCAL_PREFIX } from '../../../core/protocol/writer-identity.ts';
import { nonceQuery, saltFor } from '../change-nonce.ts';
import { hasExpired } from './expiry.ts';
import { issueKey, logChange } from './service.ts';

// URL parsers remove "." and ".." from a path, so such a key could not be revoked.
const keyName = z
  .string()
  .refine(
    (text) => isName(text) && !/^\.\.?$/.test(text),
    'expected 1 to 64 letters, digits, ".", "_" or "-"',
  )
  .meta({ examples: ['backend'] });
const scopeList = z.array(z.enum(SCOPES));
const params = z.object({ name: keyName });
const expiry = z.int().min(1).max(EXPIRES_AT_MAX);

const createBody = z
  .strictObject({
    name: keyName,
    scopes: scopeList.min(1),
    tenant,
    expiresAt: expiry.optional().describe('Unix time in milliseconds; default: never'),
  })
  .meta({ id: 'KeyRequest', examples: [{ name: 'operator', scopes: ['admin'] }] });
const rotateBody = z
  .strictObject({ expiresAt: expiry.optional().describe('Unix time in milliseconds; default: unchanged') })
  .meta({ id: 'KeyRotation', examples: [{}] });
const confirmBody = z
  .strictObject({ name: keyName.optional().describe('default: all suspended keys') })
  .meta({ id: 'KeyConfirmation', examples: [{}] });

const changed = z.strictObject({ name: z.string().nullable(), version });
const issued = changed.extend({ key: z.string().describe('returned only once') });
const described = z.strictObject({ name: z.string(), scopes: scopeList, tenant: z.string().nullable() });
const keyList = z.strictObject({
  keys: z.array(
    described.extend({
      status: z.enum(['active', 'suspended', 'expired', 'revoked', 'denied']),
      expiresAt: expiry.nullable().describe('Unix time in milliseconds; null for never'),
    }),
  ),
});

function route(operationId: string, summary: string, response: object, schema: FastifySchema = {}) {
  return {
    config: { scope: 'admin' as const },
    schema: { tags: ['keys'], operationId, summary, ...schema, response },
  };
}

export function keyRoutes(app: App, node: Node, access: () => Access): void {
  const { reader } = node;
  // Orders the revocations of this node, even before the cluster supports conditional ones.
  const revocations = new Mutex();
  readRoutes(app, node, access);

  async function existingName(request: FastifyRequest): Promise<string> {
    const { name } = validate(params, request.params);
    await reader.linearize(AbortSignal.timeout(10_000));
    if (reader.view.credentials.get(name)) return name;
    throw new QedError('not-found', `there is no logged key ${name}`, { hint: 'See qed key list.' });
  }

  app.post(
    '/keys',
    route('createKey', 'Create an API key', { 201: issued }, { body: createBody, querystring: nonceQuery }),
    async (request, reply) => {
      const { tenant = null, ...key } = jsonBody(createBody, request);
      if (!hasKeys(access()) && !key.scopes.includes('admin')) {
        const message = 'the first key must have the admin scope: it ends access without a key';
        throw new QedError('bad-request', message, {
          hint: 'Create a key with --scope admin first, or start the node with QED_API_KEY.',
        });
      }
      if (reader.view.credentials.get(key.name))
        throw new QedError('system-event-rejected', `the key name ${key.name} is taken`, {
          hint: 'Choose another name, or replace the secret with qed key rotate.',
        });
      const created = await issueKey(
        node,
        { action: 'create', ...key, tenant, salt: saltFor(request) },
        request.credential.name,
      );
      return reply.code(201).send(created);
    },
  );
  app.post(
    '/keys/:name/rotate',
    route(
      'rotateKey',
      'Replace the secret of a key, and end its tokens',
      { 200: issued },
      { params, body: rotateBody, querystring: nonceQuery },
    ),
    async (request) => {
      const name = await existingName(request);
      const expiresAt = request.body === undefined ? undefined : jsonBody(rotateBody, request).expiresAt;
      if (expiresAt === undefined && statusOf(node, reader.view.credentials.get(name)!) === 'expired')
        throw new QedError('bad-request', `cannot rotate ${name} without a new expiry: it has expired`, {
          hint: `Run qed key rotate ${name} --ttl 90d.`,
        });
      return issueKey(
        node,
        { action: 'rotate', name, expiresAt, salt: saltFor(request) },
        request.credential.name,
      );
    },
  );
  app.post(
    '/keys/:name/revoke',
    route('revokeKey', 'Revoke a key and its tokens', { 200: changed }, { params, querystring: nonceQuery }),
    async (request) => {
      const name = await existingName(request);
      return revocations.run(() => revoke(node, access(), name, request));
    },
  );
  app.post(
    '/keys/confirm',
    route(
      'confirmKeys',
      'Reactivate keys after a restore; needs a local key',
      { 200: changed },
      { body: confirmBody, querystring: nonceQuery },
    ),
    async (request) => {
      if (!request.credential.name.startsWith(LOCAL_PREFIX)) {
        throw new QedError('forbidden', 'only a local admin key can confirm keys', {
          hint: 'Use a key configured with qed start --api-key or --api-keys-file.',
        });
      }
      const name = request.body === undefined ? null : (jsonBody(confirmBody, request).name ?? null);
      return logChange(node, { action: 'confirm', name, salt: saltFor(request) }, request.credential.name);
    },
  );
}

function readRoutes(app: App, node: Node, access: () => Access): void {
  app.get('/keys', route('listKeys', 'List logged keys', { 200: keyList }), () => ({
    keys: listKeys(node, access()),
  }));
  app.get(
    '/whoami',
    {
      ...route('whoAmI', 'Describe the credential of the request', {
        200: described.extend({ label: z.string().nullable() }),
      }),
      config: { scope: 'any-key', consistency: 'stale' },
    },
    ({ credential: { name, scopes, tenant = null, label = null } }) => ({ name, scopes, tenant, label }),
  );
}

function statusOf({ reader, clock }: Node, key: LoggedCredential) {
  const status = credentialStatus(reader.view, key);
  return status !== 'revoked' && hasExpired(key, clock) ? 'expired' : status;
}

function listKeys(node: Node, { deniedKeys }: Access) {
  return node.reader.view.credentials
    .values()
    .map((key) => {
      const { name, scopes, tenant, expiresAt = null } = key;
      return {
        name,
        scopes,
        tenant,
        status: deniedKeys?.has(name) ? 'denied' : statusOf(node, key),
        expiresAt,
      };
    })
    .toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

/**
 * Revokes a key unless it is the last admin key. That check depends on this node's local keys and
 * clock, so other nodes cannot repeat it. Instead, the revocation applies only if no admin key was
 * revoked since the check. Each retry follows such a revocation, so the loop ends.
 */
async function revoke(node: Node, access: Access, name: string, request: FastifyRequest) {
  const { reader } = node;
  const change = { action: 'revoke', name, salt: saltFor(request) } as const;
  for (;;) {
    checkRevocable(node, access, name);
    const { adminRevokedAt } = reader.view;
    const readAtSize = adminRevokedAt + 1;
    try {
      return await logChange(node, change, request.credential.name, readAtSize);
    } catch (error) {
      if (!hasCode(error, 'system-event-rejected') || reader.view.adminRevokedAt === adminRevokedAt)
        throw error;
    }
  }
}

function checkRevocable(node: Node, access: Access, name: string): void {
  const active = listKeys(node, access).filter(({ status }) => status === 'active');
  if ([...access.keys, ...active].some((key) => key.name !== name && key.scopes.includes('admin'))) return;
  throw new QedError('bad-request', `cannot revoke ${name}: it is the last admin key`, {
    hint: 'Rotate it, or create another admin key first.',
  });
}
