// qed key: manages logged API keys. The key of a tenant is derived here, from the proven secret.
import { z } from 'zod';
import { parseDuration } from '../../src/base/duration.ts';
import { QedError } from '../../src/base/errors.ts';
import { formatBoundCredential } from '../../src/client/bound-credential.ts';
import { type ApiRequest } from '../../src/client/transport/request-retry.ts';
import { get, postJson } from '../../src/client/session.ts';
import { readCredential } from '../../src/client/tenants.ts';
import { equalBytes } from '../../src/crypto/encoding.ts';
import { nativeDigest } from '../../src/crypto/hash-node.ts';
import {
  credentialEvent,
  EXPIRES_AT_MAX,
  type CredentialChange,
} from '../../src/protocol/system-events/credential.ts';
import { SCOPES } from '../../src/protocol/system-events/log-view.ts';
import { isTenantName } from '../../src/protocol/tenant.ts';
import { print, type Command, type CommandNode } from '../cli/command.ts';
import { splitList, usage, listOption } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { formatTable } from '../cli/table.ts';
import { submitChange } from '../client/admin-change.ts';
import { apiRequest } from '../client/admin-request.ts';
import { checkGivenTrust, connect, connectionOptions, type ConnectionFlags } from '../client/connect.ts';
import { parseResponse, printUnverified } from '../cli/admin.ts';

const nameOption = { type: 'string', describe: 'Name of the key' } as const;
const expiresOption = { type: 'string', describe: 'Time until the key expires, such as 90d or 12h' } as const;

const namedOptions = { name: { ...nameOption, demandOption: true }, ...connectionOptions } as const;
const createOptions = {
  scope: { ...listOption, demandOption: true, describe: `Scopes, comma-separated: ${SCOPES.join(', ')}` },
  tenant: { type: 'string', describe: 'Bind the key to this tenant', defaultDescription: 'all tenants' },
  expires: { ...expiresOption, defaultDescription: 'never' },
  ...namedOptions,
} as const;
const rotateOptions = {
  tenant: {
    type: 'string',
    describe: 'Tenant that the key must be bound to',
    defaultDescription: 'as logged',
  },
  expires: { ...expiresOption, defaultDescription: 'the expiry stays unchanged' },
  ...namedOptions,
} as const;
const confirmOptions = { name: nameOption, ...connectionOptions } as const;

const changed = z.looseObject({ version: z.int() });
/** A suffix from the server would choose the tenant key. */
const issued = changed.extend({ key: z.string().regex(/^qed_[\w-]{43}$/) });
const listed = z.object({
  keys: z.array(
    z.object({
      name: z.string(),
      scopes: z.array(z.string()),
      tenant: z.string().refine(isTenantName).nullable(),
      status: z.string(),
      expiresAt: z.int().min(1).max(EXPIRES_AT_MAX).nullable().default(null),
    }),
  ),
});

const create: Command<typeof createOptions> = {
  command: 'create <name>',
  describe: 'Create a key, and print it once',
  options: createOptions,
  examples: [
    ['$0 key create backend --scope append', 'write for any tenant'],
    ['$0 key create acme-app --tenant acme --scope append,read', 'write and read for one tenant'],
    ['$0 key create contractor --scope read --expires 90d', 'read for 90 days'],
  ],
  async run(flags, context) {
    const { name, tenant } = flags;
    const scopes = flags.scope.flatMap((list) => splitList(list));
    if (!z.array(z.enum(SCOPES)).min(1).safeParse(scopes).success)
      throw usage(`--scope: expected some of ${SCOPES.join(', ')}`);
    const expiresAt = readExpiry(flags.expires);
    await issue(
      { ...flags, expiresAt },
      context,
      postJson('/keys', { name, scopes, tenant, expiresAt }),
      (logged) =>
        logged.action === 'create' &&
        logged.tenant === (tenant ?? null) &&
        SCOPES.every((scope) => logged.scopes.includes(scope) === scopes.includes(scope)),
    );
  },
};

const list: Command<typeof connectionOptions> = {
  command: 'list',
  describe: 'List logged keys, as the server reports them',
  options: connectionOptions,
  examples: [['$0 key list', 'names, scopes, tenants and expiry times']],
  async run(flags, context) {
    await checkGivenTrust(flags, context);
    const { keys } = parseResponse(listed, await apiRequest(flags, context, get('/keys')));
    const rows = keys.map(({ name, scopes, tenant, status, expiresAt }) => [
      name,
      scopes.join(','),
      tenant ?? '-',
      status,
      expiresAt === null ? 'never' : new Date(expiresAt).toISOString(),
    ]);
    printUnverified(
      context,
      flags.json,
      { keys },
      formatTable([['NAME', 'SCOPES', 'TENANT', 'STATUS', 'EXPIRES'], ...rows]),
    );
  },
};

const rotate: Command<typeof rotateOptions> = {
  command: 'rotate <name>',
  describe: 'Replace the secret of a key, and print it once',
  options: rotateOptions,
  examples: [
    ['$0 key rotate acme-app', 'the old secret and its tokens stop working'],
    ['$0 key rotate contractor --expires 90d', 'also renew the key'],
  ],
  async run(flags, context) {
    const expiresAt = readExpiry(flags.expires);
    const found = await findCreation(flags, context);
    if (flags.tenant !== undefined && flags.tenant !== found.tenant)
      throw usage(`--tenant: ${flags.name} is not bound to ${flags.tenant}`);
    await issue(
      { ...flags, tenant: found.tenant ?? undefined, expiresAt },
      context,
      change(flags.name, 'rotate', { expiresAt }),
      ({ action }) => action === 'rotate',
    );
  },
};

const revoke: Command<typeof namedOptions> = {
  command: 'revoke <name>',
  describe: 'Revoke a key and its tokens',
  options: namedOptions,
  examples: [['$0 key revoke acme-app', 'the name cannot be used again']],
  async run(flags, context) {
    await setStatus(flags, context, 'revoke', change(flags.name, 'revoke'), `Revoked ${flags.name}`);
  },
};

const confirm: Command<typeof confirmOptions> = {
  command: 'confirm [name]',
  describe: 'Reactivate keys that a restore suspended',
  options: confirmOptions,
  examples: [['$0 key confirm', 'all suspended keys; needs a local admin key']],
  async run(flags, context) {
    const { name } = flags;
    const summary = `Confirmed ${name ?? 'all suspended keys'}`;
    await setStatus(flags, context, 'confirm', postJson('/keys/confirm', { name }), summary);
  },
};

const change = (name: string, action: string, body = {}): ApiRequest =>
  postJson(`/keys/${encodeURIComponent(name)}/${action}`, body);

/** The time is computed here, so that it can be compared with the logged one. */
function readExpiry(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const ms = parseDuration(text);
  if (ms === undefined) throw usage('--expires: expected a duration such as 90d, 12h or 30m');
  return Date.now() + ms;
}

/** The list of keys is unsigned, and a false tenant in it would disclose that tenant's key. */
async function findCreation(
  flags: ConnectionFlags & { readonly name: string },
  context: ProcessContext,
): Promise<CredentialChange> {
  const { secret } = readCredential(flags['api-key'], undefined);
  const { client } = await connect({ ...flags, 'api-key': secret, tenant: undefined }, context);
  for await (const { event } of client.findByLabel('qed:credential')) {
    const logged = event && credentialEvent.decode(event);
    if (logged?.action === 'create' && logged.name === flags.name) return logged;
  }
  throw new QedError('not-found', `there is no logged key ${flags.name}`, { hint: 'See qed key list.' });
}

async function setStatus(
  flags: ConnectionFlags & { readonly name: string | undefined },
  context: ProcessContext,
  action: 'revoke' | 'confirm',
  request: ApiRequest,
  summary: string,
): Promise<void> {
  const { json, text, exitCode } = await submitChange(flags, context, {
    type: credentialEvent,
    send: async (submit) => parseResponse(changed, await submit(request)),
    matches: (logged) => logged.action === action && logged.name === (flags.name ?? null),
  });
  print(context, flags.json, json, `${summary}; logged as event ${json.version}.\n${text}`);
  context.exit(exitCode);
}

async function issue(
  flags: ConnectionFlags & { readonly name: string; readonly expiresAt: number | undefined },
  context: ProcessContext,
  request: ApiRequest,
  isRequested: (logged: CredentialChange) => boolean,
): Promise<void> {
  const { name, tenant, expiresAt } = flags;
  const { json, text, exitCode } = await submitChange(flags, context, {
    type: credentialEvent,
    async send(submit, client) {
      const { key: secret, version } = parseResponse(issued, await submit(request));
      if (tenant === undefined) return { key: secret, secret, version };
      const tenantKey = await client.tenantKey(tenant).catch((error: unknown) => {
        context.err(
          `The key is logged, but its tenant key is not verified. Retry with qed key rotate ${name}.`,
        );
        throw error;
      });
      return { key: formatBoundCredential(secret, tenantKey), secret, version };
    },
    matches: (logged, { secret }) =>
      isRequested(logged) &&
      logged.name === name &&
      logged.expiresAt === expiresAt &&
      equalBytes(logged.keyHash!, nativeDigest(secret)),
    confirmed: ['key', 'secret'],
    nextKey: ({ secret }) => secret,
  });
  // Printed even if unverified: after a rotation, it may be the only admin key.
  const { secret: _, ...result } = json;
  print(context, flags.json, { name, tenant: tenant ?? null, expiresAt, ...result }, json.key);
  const owner = tenant === undefined ? 'all tenants' : `tenant ${tenant}`;
  const expiry = expiresAt === undefined ? '' : `, and expires at ${new Date(expiresAt).toISOString()}`;
  if (!flags.json)
    context.err(
      `Key ${name} for ${owner} is logged as event ${json.version}${expiry}. It is not shown again.\n${text}`,
    );
  context.exit(exitCode);
}

export const keyCommand: CommandNode = {
  command: 'key',
  describe: 'Create, list, rotate or revoke API keys',
  commands: [create, list, rotate, revoke, confirm],
};
