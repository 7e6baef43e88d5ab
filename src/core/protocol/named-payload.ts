// Verifies a payload and its label and tenant names against an entry and its header.
import { DIGEST_BYTES, digestEach, type Hash } from '../crypto/hash.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { hasAt, isSameAt } from '../base/bytes.ts';
import { type Header } from './header.ts';
import { labelDigests } from './labels.ts';
import { blindAll, tenantIdOf, type Tenant } from './tenant.ts';

/** What a source says that an event's payload and names are. */
export interface PayloadClaim {
  readonly event: { readonly header: Header; readonly eventDigest: Uint8Array };
  readonly item: {
    readonly payload: Uint8Array;
    readonly labels: readonly string[];
    readonly tenant?: string | undefined;
  };
  readonly tenant: Tenant | undefined;
}

export function payloadProblem(
  hash: Hash,
  event: PayloadClaim['event'],
  item: PayloadClaim['item'],
  tenant: Tenant | undefined,
): string | undefined {
  return payloadProblems(hash, [{ event, item, tenant }])[0];
}

/** Hashes all payloads and names together, which is several times as fast as one by one. */
export function payloadProblems(hash: Hash, claims: readonly PayloadClaim[]): (string | undefined)[] {
  const eventDigests = eventDigestsOf(hash, claims);
  const haveLabels = matchLabels(hash, claims);
  return claims.map(({ event, item, tenant }, i) => {
    if (tenant?.name !== item.tenant || !equalBytes(tenantIdOf(tenant), event.header.tenantId))
      return 'has a tenant name that does not match its header';
    if (!isSameAt(eventDigests, i * DIGEST_BYTES, event.eventDigest, 0, DIGEST_BYTES))
      return 'does not match its entry';
    return haveLabels[i] ? undefined : 'has label names that do not match its header';
  });
}

function eventDigestsOf(hash: Hash, claims: readonly PayloadClaim[]): Uint8Array {
  const payloads = claims.map(({ item }) => item.payload);
  const tenants = claims.map(({ tenant }) => tenant);
  const digests = new Uint8Array(claims.length * DIGEST_BYTES);
  digestEach(hash, payloads, digests);
  return blindAll(hash, digests, tenants);
}

/** For each claim: true if its names are those of its header's labels. */
function matchLabels(hash: Hash, claims: readonly PayloadClaim[]): boolean[] {
  const names: string[] = [];
  const tenants: (Tenant | undefined)[] = [];
  const starts = claims.map((claim) => {
    const start = names.length;
    for (const name of hasAllNames(claim) ? claim.item.labels : []) {
      names.push(name);
      tenants.push(claim.tenant);
    }
    return start;
  });
  const digests = labelDigests(hash, names, tenants);
  const areAt = (links: Header['given'], start: number) =>
    links.every(({ labelDigest }, i) => hasAt(digests, (start + i) * DIGEST_BYTES, labelDigest));
  return claims.map((claim, i) => {
    const { given, derived } = claim.event.header;
    return hasAllNames(claim) && areAt(given, starts[i]!) && areAt(derived, starts[i]! + given.length);
  });
}

function hasAllNames({ event: { header }, item }: PayloadClaim): boolean {
  return item.labels.length === header.given.length + header.derived.length;
}
