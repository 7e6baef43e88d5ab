// qed key: manages logged API keys.
import { z } from 'zod';
import { parseDuration } from '../../src/core/base/duration.ts';
import { keyConfirmation } from '../../src/client/admin/api-keys.ts';
import { type IssuedApiKey, type LoggedChange } from '../../src/client/admin/api.ts';
import { get } from '../../src/core/verify/live/caller.ts';
import { EXPIRES_AT_MAX } from '../../src/core/protocol/system-events/credential.ts';
import { SCOPES } from '../../src/core/protocol/system-events/log-view.ts';
import { isTenantName } from '../../src/core/protocol/tenant.ts';
import { print, type Command, type CommandNode } from '../cli/command.ts';
import { splitList, usage, listOption } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { formatTable } from '../cli/table.ts';
import { openAdministration, reportChange, submitChange } from '../client/admin-change.ts';
import { apiRequest } from '../client/admin-request.ts';
import { checkGivenTrust, connectionOptions, type ConnectionFlags } from '../client/connect.ts';
import { parseResponse, printUnverified } from '../cli/admin.ts';
import { SUMMARIES } from '../cli/summaries.ts';

const nameOption = { type: 'string', describe: 'Name of the key' } as const;
const ttlOption = { type: 'string', describe: 'Time until the key expires, such as 90d or 12h' } as const;

const namedOptions = { name: { ...nameOption, demandOption: true }, ...connectionOptions } as const;
const createOptions = {
  scope: { ...listOption, demandOption: true, describe: `Scopes, comma-separated: ${SCOPES.join(', ')}` },
  tenant: { type: 'string', describe: 'Bind the key to this tenant', defaultDescription: 'all tenants' },
  ttl: { ...ttlOption, defaultDescription: 'never' },
  ...namedOptions,
} as const;
const rotateOptions = {
  tenant: {
    type: 'string',
    describe: 'Tenant that the key must be bound to',
    defaultDescription: 'as logged',
  },
  ttl: { ...ttlOption, defaultDescription: 'the expiry stays unchanged' },
  ...namedOptions,
} as const;
const confirmOptions = { name: nameOption, ...connectionOptions } as const;

const listed = z.object({
  keys: z.array(
    z.object({
      name: z.string(),
      scopes: z.array(z.string()),
      tenant: z.string().refine(isTenantName).nullable(),
      status: z.string(),
      expiresAt: z.int().min(1).max(EXPIRES_AT_MAX).nullable(),
    }),
  ),
});

const create: Command<typeof createOptions> = {
  command: 'create <name>',
  describe: 'Create a key, and print it once',
  options: createOptions,
  examples: [
    ['$0 key create backend --scope application', 'write and read for one tenant at a time'],
    ['$0 key create acme-app --tenant acme --scope append,read', 'write and read for one tenant'],
    ['$0 key create contractor --scope read --ttl 90d', 'read for 90 days'],
  ],
  async run(flags, context) {
    const given = flags.scope.flatMap((list) => splitList(list));
    const { data: scopes } = z.array(z.enum(SCOPES)).min(1).safeParse(given);
    if (!scopes) throw usage(`--scope: expected some of ${SCOPES.join(', ')}`);
    const expiresAt = readExpiry(flags.ttl);
    const admin = await openAdministration(flags, context);
    printKey(flags, context, await admin.createApiKey(flags.name, { scopes, expiresAt }), expiresAt);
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
    ['$0 key rotate contractor --ttl 90d', 'also renew the key'],
  ],
  async run(flags, context) {
    const expiresAt = readExpiry(flags.ttl);
    const admin = await openAdministration(flags, context);
    printKey(flags, context, await admin.rotateApiKey(flags.name, { expiresAt }), expiresAt);
  },
};

const revoke: Command<typeof namedOptions> = {
  command: 'revoke <name>',
  describe: 'Revoke a key and its tokens',
  options: namedOptions,
  examples: [['$0 key revoke acme-app', 'the name cannot be used again']],
  async run(flags, context) {
    const admin = await openAdministration(flags, context);
    printStatus(flags, context, await admin.revokeApiKey(flags.name), `Revoked ${flags.name}`);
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
    const { json } = await submitChange(flags, context, keyConfirmation(name));
    printStatus(flags, context, json, summary);
  },
};

/** The time is computed here, so that it can be compared with the logged one. */
function readExpiry(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const ms = parseDuration(text);
  if (ms === undefined) throw usage('--ttl: expected a duration such as 90d, 12h or 30m');
  return Date.now() + ms;
}

function printStatus(
  flags: ConnectionFlags,
  context: ProcessContext,
  change: LoggedChange,
  summary: string,
): void {
  const { text, exitCode } = reportChange(flags, change);
  print(context, flags.json, change, `${summary}; logged as event ${change.version}.\n${text}`);
  context.exit(exitCode);
}

function printKey(
  flags: ConnectionFlags,
  context: ProcessContext,
  issued: IssuedApiKey,
  expiresAt: number | undefined,
): void {
  const { name, tenant, key, version } = issued;
  const { text, exitCode } = reportChange(flags, issued);
  // Printed even if unverified: after a rotation, it may be the only admin key.
  print(context, flags.json, { ...issued, expiresAt }, key);
  const owner = tenant === null ? 'all tenants' : `tenant ${tenant}`;
  const expiry = expiresAt === undefined ? '' : `, and expires at ${new Date(expiresAt).toISOString()}`;
  if (!flags.json)
    context.err(
      `Key ${name} for ${owner} is logged as event ${version}${expiry}. It is not shown again.\n${text}`,
    );
  context.exit(exitCode);
}

export const keyCommand: CommandNode = {
  command: 'key',
  describe: SUMMARIES.key,
  commands: [create, list, rotate, revoke, confirm],
};
