// Each log and tenant setting has its own spool, so that recovered lines never change destination.
import { createHash } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { tenantSelector } from '../client/tenants.ts';
import { hasOrphanedFiles } from './spool.ts';

interface Destination {
  readonly endpoints: readonly string[];
  readonly trust: string;
  readonly apiKey?: string | undefined;
  readonly tenant?: string | { readonly field: string } | undefined;
}

const PREFIX = 'spool-';

/** Without a vkey, the endpoints identify the log. */
export function subdirectoryOf({ trust, endpoints, apiKey, tenant: given }: Destination): string {
  const select = tenantSelector(apiKey);
  const tenant = typeof given === 'object' ? { field: given.field, bound: select(undefined) } : select(given);
  const log = trust === 'none' ? endpoints.toSorted() : trust;
  return `${PREFIX}${createHash('sha256')
    .update(JSON.stringify([log, tenant]))
    .digest('hex')
    .slice(0, 32)}`;
}

/** The paths of the spools that have lines of exited processes. */
export function abandonedSpools(root: string): string[] {
  return readdirSync(root)
    .filter((name) => name.startsWith(PREFIX))
    .map((name) => join(root, name))
    .filter(hasOrphanedFiles);
}
