// Decides whose events a read has covered, for the access log. The answer is a tenant ID and never
// a name, because access events are permanent.
import { encodeHex } from '../../../core/crypto/encoding.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { type ListedEntry } from '../../../core/protocol/proofs/listed-entry.ts';
import { ALL_TENANTS } from '../../../core/protocol/system-events/activity.ts';
import { DEFAULT_TENANT_ID, tenantFromSecret } from '../../../core/protocol/tenant.ts';
import { type Node } from '../../runtime/node.ts';
import { tenantIdIn } from '../../state/retention.ts';

const KNOWN_TENANTS_MAX = 10_000;

/**
 * What a request has read: anything in the log, only system events, the events of one tenant, whose
 * name is undefined for the default tenant, or entries that it has selected by version.
 */
export type ReadSubject =
  | 'all-tenants'
  | 'system-events'
  | { readonly tenant: string | undefined }
  | { readonly entries: readonly ListedEntry[] };

/** Returns a function that gives the `tenantId` of an access count. */
export function createSubjectResolver({ reader }: Pick<Node, 'reader'>) {
  /** The IDs of tenants that have events. A tenant never loses them. */
  const known = new Set<string>();

  /** Undefined for a tenant without events, so that made-up names add no rows. */
  async function idOf(tenant: string | undefined): Promise<string | undefined> {
    const { version, view } = reader;
    const { tenantSecret } = view;
    const bytes =
      tenant === undefined
        ? DEFAULT_TENANT_ID
        : tenantSecret && tenantFromSecret(nativeHash, tenantSecret, tenant).id;
    if (!bytes || version === undefined) return undefined;
    const id = encodeHex(bytes);
    if (known.has(id)) return id;
    if (!(await reader.hasEventsUpTo(tenant, version))) return undefined;
    if (known.size >= KNOWN_TENANTS_MAX) known.clear();
    known.add(id);
    return id;
  }

  return async (subject: ReadSubject): Promise<string | undefined> => {
    if (subject === 'all-tenants') return ALL_TENANTS;
    if (subject === 'system-events') return undefined;
    return 'entries' in subject ? tenantOfEntries(subject.entries) : idOf(subject.tenant);
  };
}

function tenantOfEntries(entries: readonly ListedEntry[]): string | undefined {
  let first: string | undefined;
  for (const { kind, header } of entries) {
    if (kind !== KIND.client || !header) continue;
    const id = encodeHex(tenantIdIn(header));
    if (id !== (first ??= id)) return ALL_TENANTS;
  }
  return first;
}
