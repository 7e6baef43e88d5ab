// Verifies a payload and its label and tenant names against an entry and its header.
import { equalBytes } from '../crypto/encoding.ts';
import { type Hash } from '../crypto/hash.ts';
import { type Header } from './header.ts';
import { labelDigest } from './labels.ts';
import { eventDigestOf, tenantIdOf, type Tenant } from './tenant.ts';

export function payloadProblem(
  hash: Hash,
  { header, eventDigest }: { readonly header: Header; readonly eventDigest: Uint8Array },
  item: {
    readonly payload: Uint8Array;
    readonly labels: readonly string[];
    readonly tenant?: string | undefined;
  },
  tenant: Tenant | undefined,
): string | undefined {
  if (tenant?.name !== item.tenant || !equalBytes(tenantIdOf(tenant), header.tenantId))
    return 'has a tenant name that does not match its header';
  if (!equalBytes(eventDigestOf(hash, item.payload, tenant), eventDigest)) return 'does not match its entry';
  const { given, derived } = header;
  const isLabel = (name: string, at: number) =>
    equalBytes(labelDigest(hash, name, tenant), (given[at] ?? derived[at - given.length]!).labelDigest);
  return item.labels.length === given.length + derived.length && item.labels.every(isLabel)
    ? undefined
    : 'has label names that do not match its header';
}
