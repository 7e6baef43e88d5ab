// Implements the methods for API keys and retention, for the SDK and the command line.
import { QedError } from '../../core/base/errors.ts';
import {
  copyArgument,
  rejectUnknownOptions,
  SCOPE,
  SWITCH,
  type OptionNames,
} from '../../core/base/options.ts';
import { type Verdict } from '../../core/base/verdict.ts';
import { isName } from '../../core/protocol/writer-identity.ts';
import { requireComplete } from '../../core/verify/checks.ts';
import { tenantName, type VerifierSession } from '../../core/verify/live/session.ts';
import { boundTenantOf, keyCreation, keyRevocation, keyRotation, readApiKeys } from './api-keys.ts';
import type {
  Administration,
  ApiKeyScope,
  CreateApiKeyOptions,
  RotateApiKeyOptions,
  SetRetentionOptions,
} from './api.ts';
import { readPolicies } from './retention-policies.ts';
import { retentionChange } from './setting-changes.ts';
import { applyChange, type AdminConnection, type Change, type ChangeResponse } from './submit.ts';

const TENANT: OptionNames<ApiKeyScope> = { tenant: SCOPE };
const ROTATE: OptionNames<RotateApiKeyOptions> = { ...TENANT, expiresAt: true };
const CREATE: OptionNames<CreateApiKeyOptions> = { ...ROTATE, scopes: true };
const RETENTION: OptionNames<SetRetentionOptions> = {
  ...TENANT,
  lifetimeMs: true,
  minimumAgeMs: true,
  hold: SWITCH,
  confirmDeletion: SWITCH,
};

/** The hint for a change whose outcome is unknown or unverified. */
export const CHANGE_HINT =
  'The change may be in effect: check with listApiKeys or getRetention. If a new secret is lost, call rotateApiKey.';

export function administration(
  connection: AdminConnection,
  { tenant: ownTenant, allowIncomplete, now }: Pick<VerifierSession, 'tenant' | 'allowIncomplete' | 'now'>,
): Administration {
  const { client } = connection;

  function readOptions<Options extends ApiKeyScope>(
    method: string,
    given: Options,
    names: OptionNames<Options>,
  ) {
    const { tenant = ownTenant, ...rest } = { ...copyArgument(rejectUnknownOptions(method, given, names)) };
    return { ...rest, tenant: tenantName(tenant) };
  }
  function complete<Result extends { readonly verdict: Verdict }>(result: Result, hint?: string) {
    requireComplete({ trust: client.trust, allowIncomplete }, result.verdict.checks, hint);
    return { ...result, verified: result.verdict.status === 'verified' };
  }
  async function apply<Value, Response extends ChangeResponse>(change: Change<Value, Response>) {
    const { response, verdict } = await applyChange(connection, change);
    return complete({ ...response, verdict }, CHANGE_HINT);
  }

  return {
    async createApiKey(name, given) {
      const { scopes, tenant, expiresAt } = readOptions('createApiKey', given, CREATE);
      checkName(name);
      const { secret: _, ...issued } = await apply(keyCreation({ name, tenant, expiresAt }, scopes));
      return { ...issued, name, tenant: tenant ?? null };
    },
    async rotateApiKey(name, given = {}) {
      const { tenant: expected, expiresAt } = readOptions('rotateApiKey', given, ROTATE);
      checkName(name);
      const tenant = await boundTenantOf(client, name, expected);
      const { secret: _, ...issued } = await apply(keyRotation({ name, tenant, expiresAt }));
      return { ...issued, name, tenant: tenant ?? null };
    },
    async revokeApiKey(name, given = {}) {
      const { tenant } = readOptions('revokeApiKey', given, TENANT);
      checkName(name);
      if (tenant !== undefined) await boundTenantOf(client, name, tenant);
      return apply(keyRevocation(name));
    },
    async listApiKeys(given = {}) {
      const { tenant: wanted } = readOptions('listApiKeys', given, TENANT);
      const { keys: all, verdict } = await readApiKeys(client, now());
      const keys = all
        .filter(({ tenant }) => wanted === undefined || tenant === wanted)
        .map(({ name, scopes, tenant, status, expiresAt = null }) => ({
          name,
          scopes,
          tenant,
          status,
          expiresAt,
        }))
        .sort((a, b) => (a.name < b.name ? -1 : 1));
      return complete({ keys, verdict });
    },
    async setRetention(given) {
      const { tenant, confirmDeletion, ...wanted } = readOptions('setRetention', given, RETENTION);
      // An empty change would still end the tenant's inheritance of the default policy.
      if (Object.values(wanted).every((value) => value === undefined))
        throw new QedError('bad-request', 'setRetention: specify lifetimeMs, minimumAgeMs or hold');
      return apply(retentionChange(tenant, { ...wanted, confirmDeletion }));
    },
    async getRetention(given = {}) {
      const { tenant } = readOptions('getRetention', given, TENANT);
      // Only the client's own tenant has the tenant key of a bound credential.
      return complete(
        await readPolicies(client, tenant === tenantName(ownTenant) ? ownTenant : tenant, now()),
      );
    },
  };
}

/** The name becomes part of a path, where `undefined` would select the API key of that name. */
function checkName(name: unknown): void {
  if (typeof name !== 'string' || !isName(name))
    throw new QedError(
      'bad-request',
      'invalid API key name: expected 1 to 64 letters, digits, ".", "_" or "-"',
    );
}
