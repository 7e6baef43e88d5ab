// Reads the history of a setting from the proven chains of a tenant and the default tenant.
import { QedError } from '../../core/base/errors.ts';
import { decideVerdict, type CheckResult } from '../../core/base/verdict.ts';
import { type SystemEvent } from '../../core/protocol/system-events/system-event.ts';
import { type LabelReader } from '../find.ts';
import { caveatsOf, listCaveats } from '../../core/verify/caveats.ts';
import { type TenantOption } from '../../core/verify/live/session.ts';

interface WithSalt {
  readonly salt: unknown;
}

/**
 * Reads a setting's history. `client` must have no tenant of its own. `history` lists every value
 * ever in effect.
 */
export async function readSettingHistory<Value extends WithSalt>(
  client: LabelReader,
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
      ...listCaveats([...defaults.caveats, ...(own?.caveats ?? [])]),
      reliesOnIndex: 'completeness' as const,
    },
  };
}

async function readChain<Value extends WithSalt>(
  client: LabelReader,
  type: SystemEvent<Value>,
  tenant: TenantOption | undefined,
) {
  const found = client.findByLabel(`qed:${type.name}`, {
    tenant: tenant ?? client.tenant ?? null,
    order: 'asc',
  });
  const values = [];
  for await (const { version, time, writer, payload } of found) {
    const what = `the ${type.name} event at version ${version}`;
    if (!payload) throw new QedError('payload-withheld', `${what} is withheld`);
    const value = type.decode(payload);
    if (!value) throw new QedError('log-invalid', `${what} is malformed`);
    const { salt: _, ...setting } = value;
    values.push({ version, time, writer, ...setting });
  }
  return { values, checks: found.verdict.checks, caveats: caveatsOf(found.verdict) };
}
