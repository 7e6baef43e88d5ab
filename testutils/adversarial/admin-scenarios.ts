// Scenarios for the client's methods for API keys and retention.
import { basename } from 'node:path';
import { fieldsOf } from '../../src/core/base/json.ts';
import { type IssuedApiKey } from '../../src/client/index.ts';
import { decodeJson, encodeHex } from '../../src/core/crypto/encoding.ts';
import { parseBoundCredential } from '../../src/core/verify/live/bound-credential.ts';
import { HOUR_MS, TENANTS_API_KEY, type State, type TrueEvent } from './logs.ts';
import { digestOf, type Context, type Scenario } from './scenario.ts';
import { clientOf } from './sdk-scenarios.ts';

/** Without `allowIncomplete`, every result claims to be verified. */
const adminOf = (context: Context) => clientOf(context, { apiKey: TENANTS_API_KEY, allowIncomplete: false });

/** A name that is unique to the run. */
const nameOf = ({ directory }: Context): string => `run-${basename(directory)}`;

/** Creates the run's own API key, so that a run reads only the newest page of a growing chain. */
async function prepareKey(context: Context): Promise<string> {
  const { transport } = context.log;
  // The simulated clock of the proxy would not wait for these requests.
  const direct = clientOf(context, {
    apiKey: TENANTS_API_KEY,
    trust: 'none',
    transport,
    sleep: undefined,
    timeoutMs: undefined,
  });
  return (await direct.createApiKey(nameOf(context), { tenant: 'acme', scopes: ['read'] })).name;
}

const changeOf = ({ version, payload }: TrueEvent) =>
  fieldsOf({ ...fieldsOf(decodeJson(payload ?? '')), version });

/** The system events that have this member, oldest first. */
const changesOf = ({ events }: State, member: string) =>
  events.map(changeOf).filter((change) => member in change);

/** The newest system event of the API key with this name. */
function lastChange({ events }: State, name: string) {
  const quoted = JSON.stringify(name);
  const event = events.findLast(({ payload }) => payload?.includes(quoted));
  return event ? changeOf(event) : {};
}

function issuedClaim({ key, version }: IssuedApiKey) {
  const { secret, tenant } = parseBoundCredential(key);
  return { version, keyHash: encodeHex(digestOf(secret)), tenant: tenant?.name };
}

const SCENARIOS: readonly Omit<Scenario, 'profiles'>[] = [
  {
    operation: 'client.listApiKeys',
    run: async (c) => (await adminOf(c).listApiKeys()).keys.map(({ name, status }) => [name, status]),
    truth: (state) =>
      [...new Set(changesOf(state, 'keyHash').map(({ name }) => String(name)))]
        .sort()
        .map((name) => [name, lastChange(state, name)['action'] === 'revoke' ? 'revoked' : 'active']),
  },
  {
    operation: 'client.getRetention',
    async run(c) {
      const { history } = await adminOf(c).getRetention({ tenant: 'acme' });
      return history.map(({ version, lifetimeMs, hold }) => ({ version, lifetimeMs, hold }));
    },
    truth: (state) =>
      changesOf(state, 'hold')
        .slice(0, 2)
        .map(({ version, lifetimeMs, hold }) => ({ version, lifetimeMs, hold })),
  },
  {
    operation: 'client.rotateApiKey',
    run: async (c) => issuedClaim(await adminOf(c).rotateApiKey(await prepareKey(c))),
    truth(state, c) {
      const { version, keyHash } = lastChange(state, nameOf(c));
      return { version, keyHash, tenant: 'acme' };
    },
  },
  {
    operation: 'client.createApiKey',
    async run(c) {
      const scopes = ['read'] as const;
      return { ...issuedClaim(await adminOf(c).createApiKey(nameOf(c), { tenant: 'acme', scopes })), scopes };
    },
    truth(state, c) {
      const { version, keyHash, tenant, scopes } = lastChange(state, nameOf(c));
      return { version, keyHash, tenant, scopes };
    },
  },
  {
    operation: 'client.revokeApiKey',
    async run(c) {
      return { version: (await adminOf(c).revokeApiKey(await prepareKey(c))).version, action: 'revoke' };
    },
    truth(state, c) {
      const { version, action } = lastChange(state, nameOf(c));
      return { version, action };
    },
  },
  {
    operation: 'client.setRetention',
    async run(c) {
      const { policy } = await adminOf(c).setRetention({ tenant: nameOf(c), lifetimeMs: HOUR_MS });
      return { requested: HOUR_MS, lifetimeMs: policy.lifetimeMs, hold: policy.hold };
    },
    truth(state, c) {
      const event = state.events.findLast(({ isOf }) => isOf(nameOf(c)));
      const { lifetimeMs, hold } = event ? changeOf(event) : fieldsOf({});
      return { requested: lifetimeMs, lifetimeMs, hold };
    },
  },
];

export const ADMIN_SCENARIOS = SCENARIOS.map((one): Scenario => ({
  ...one,
  log: 'admin',
  profiles: ['key'],
}));
