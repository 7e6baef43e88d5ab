// The directories of a node: one for the labels of each recently searched tenant, and one for
// tenant names. They are caches, which a restart empties.
import { Lru } from '../../../core/base/lru.ts';
import { memoryBudget } from '../../../core/base/memory/budget.ts';
import { Directory, LABELS, TENANTS } from './directory.ts';
import { matching } from './names.ts';
import { type Reader } from '../../runtime/read/reader.ts';

/** About 6,000 labels, of a budget of 32 MiB. */
const TENANT_SHARE = 1 / 16;
const DIRECTORY_OVERHEAD_BYTES = 2_048;

export function createSuggestions(reader: Reader, bytesMax = memoryBudget().suggestions) {
  const byTenant = new Lru<string | undefined, { readonly directory: Directory; readonly bytes: number }>(
    bytesMax,
    { weigh: ({ bytes }) => DIRECTORY_OVERHEAD_BYTES + bytes },
  );
  const allTenants = new Directory(reader, TENANTS, 2 * TENANT_SHARE * bytesMax);

  async function labels(tenant: string | undefined, text: string, limit: number): Promise<string[]> {
    if (reader.version === undefined || (tenant !== undefined && !reader.view.tenantSecret)) return [];
    const [head] = (await reader.chain({ tenant, limit: 0 })).proof.heads;
    if (!head) return [];
    const { directory } = byTenant.get(tenant, () => ({
      directory: new Directory(reader, LABELS, TENANT_SHARE * bytesMax),
      bytes: 0,
    }));
    try {
      await directory.update(head.version);
    } finally {
      // The cache weighs a value only when it is inserted.
      byTenant.delete(tenant);
      byTenant.get(tenant, () => ({ directory, bytes: directory.bytes }));
    }
    return directory.suggest(text, limit);
  }

  /** Includes the tenants of bound keys, whose events may be too old to have been scanned. */
  async function tenants(text: string, limit: number): Promise<string[]> {
    await allTenants.update(reader.version ?? -1);
    const bound = [...reader.view.credentials.values()].flatMap(({ tenant, keyHash }) =>
      keyHash && tenant !== null ? [tenant] : [],
    );
    const names = [...new Set([...(await allTenants.suggest(text, limit)), ...bound])];
    return matching(
      names.map((name) => ({ text: name })),
      text,
    )
      .slice(0, limit)
      .map((name) => name.text);
  }

  return { labels, tenants };
}
