// Reads the history of a setting from the proven chains of a tenant and the default tenant.
import { QedError } from '../../src/base/errors.ts';
import { decideVerdict, type CheckResult, type Verdict } from '../../src/base/verdict.ts';
import { type Client } from '../../src/client/client.ts';
import { type TenantOption } from '../../src/client/session.ts';
import { readWholeCredential } from '../../src/client/tenants.ts';
import { rulesEvent } from '../../src/protocol/system-events/label-rules.ts';
import { type SystemEvent } from '../../src/protocol/system-events/system-event.ts';
import { withIndexNote, type IndexReliance } from '../../src/verify/index-reliance.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { connect, readScope, type ConnectionFlags } from './connect.ts';
import { formatVerdict } from './print.ts';

interface WithSalt {
  readonly salt: unknown;
}

export async function readRuleHistory(flags: ConnectionFlags, context: ProcessContext) {
  // The client has no tenant, because the rules of the default tenant are needed too.
  const { secret, tenant } = readWholeCredential(flags['api-key'], readScope(flags).tenant);
  const { client } = await connect({ ...flags, 'api-key': secret, tenant: undefined }, context);
  const { history, verdict } = await readSettingHistory(client, rulesEvent, tenant);
  return { history, verdict };
}

/** `client` must have no tenant of its own. `history` lists every value ever in effect. */
export async function readSettingHistory<Value extends WithSalt>(
  client: Client,
  type: SystemEvent<Value>,
  tenant: TenantOption | undefined,
) {
  // No read is older than the one before it, so an empty chain of the tenant was empty at the first
  // read too. Otherwise the defaults must cover everything before the tenant's first value.
  const first = await readChain(client, type, undefined);
  const own = tenant === undefined ? undefined : await readChain(client, type, tenant);
  const defaults = own?.values.length ? await readChain(client, type, undefined) : first;
  const ownSince = own?.values[0]?.version ?? Infinity;
  const history = [...defaults.values.filter(({ version }) => version < ownSince), ...(own?.values ?? [])];
  const checks: readonly CheckResult[] = [...defaults.checks, ...(own?.checks ?? [])];
  // Each chain's verdict already lists its missing checks as incomplete.
  return {
    history,
    defaults: defaults.values,
    verdict: {
      ...decideVerdict(
        checks.map(({ name }) => name),
        checks,
      ),
      reliesOnIndex: 'completeness' as const,
    },
  };
}

export function settingVerdictLines(verdict: Verdict & IndexReliance, subject: string): string[] {
  const checks = verdict.checks.filter(({ status }) => status !== 'verified');
  const text = formatVerdict({ status: verdict.status, checks, notChecked: [] });
  return ['', `${text}: ${withIndexNote(subject, verdict)}`];
}

async function readChain<Value extends WithSalt>(
  client: Client,
  type: SystemEvent<Value>,
  tenant: TenantOption | undefined,
) {
  const found = client.findByLabel(`qed:${type.name}`, {
    tenant: tenant ?? client.tenant ?? null,
    order: 'asc',
  });
  const values = [];
  for await (const { version, time, writer, event } of found) {
    const what = `the ${type.name} event at version ${version}`;
    if (!event) throw new QedError('payload-withheld', `${what} is withheld`);
    const value = type.decode(event);
    if (!value) throw new QedError('log-invalid', `${what} is malformed`);
    const { salt: _, ...setting } = value;
    values.push({ version, time, writer, ...setting });
  }
  return { values, checks: found.verdict.checks };
}
