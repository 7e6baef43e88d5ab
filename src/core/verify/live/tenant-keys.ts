// Resolves tenant keys. A wrong key proves any chain empty, so a key comes only from the caller or
// from the tenant secret, proven to be alone in its chain.
import { QedError } from '../../base/errors.ts';
import { tenantSecretOf } from '../queries/label.ts';
import { createTenantCache, type TenantOf } from '../../protocol/tenant-cache.ts';
import { checkTenantName, tenantFromKey } from '../../protocol/tenant.ts';
import { NoTenantsError, labelPages } from './label-pages.ts';
import { selectTenant, tenantName, type VerifierSession } from './session.ts';
import { type LabelRequest } from '../queries/label-run.ts';
import { withRecord } from './recorded-session.ts';

const SECRET_QUERY: LabelRequest = {
  clauses: [['qed:tenant-secret']],
  tenant: undefined,
  interval: {},
  order: 'desc',
  limit: 1,
  payloads: true,
};

export function createTenantResolver(sessionOf: () => VerifierSession): VerifierSession['resolveTenant'] {
  let cache: Promise<TenantOf> | undefined;
  return async (given, options) => {
    const session = sessionOf();
    const tenant = selectTenant(session, given);
    const { hash } = session.primitives;
    if (tenantName(tenant) === undefined) return undefined;
    if (typeof tenant !== 'string') return tenantFromKey(hash, tenant!);
    if (typeof session.tenant === 'object' && session.tenant.name === tenant)
      return tenantFromKey(hash, session.tenant);
    checkTenantName(tenant);
    // A request that is already in flight may predate the secret, so its failure is not shared.
    await cache?.catch(() => undefined);
    if (options?.refetch) cache = undefined;
    cache ??= fetchSecret(session).then(
      (secret) => createTenantCache(hash, () => secret),
      (error: unknown) => {
        cache = undefined;
        throw error;
      },
    );
    return (await cache)(tenant);
  };
}

/**
 * Fetches and proves the tenant secret. It serves the whole session, so the read has its own
 * record. A scan checks the secret against the events that it reads.
 */
export async function fetchSecret(session: VerifierSession): Promise<Uint8Array> {
  for await (const { events, run, pinned } of labelPages(withRecord(session), SECRET_QUERY)) {
    if (run.count === 0) throw new NoTenantsError(pinned);
    return tenantSecretOf({ events, run });
  }
  throw new QedError('bug', 'a query returned no page');
}
