import { encodeHex } from '../../crypto/encoding.ts';
import { nativeHash } from '../../crypto/hash-node.ts';
import { KIND } from '../../protocol/entry-kinds.ts';
import { type VerifiedEvent } from '../../protocol/proofs/payloads.ts';
import { DEFAULT_TENANT_ID, type Tenant } from '../../protocol/tenant.ts';
import { ProofRecord } from '../proof-record.ts';
import { applyHoldsToRange } from './holds.ts';
import { type QueryContext } from './query.ts';

const tenantWith = (byte: number) => ({ id: DEFAULT_TENANT_ID.map(() => byte) }) as Tenant;
const OWN = tenantWith(1);
const OTHER = tenantWith(2);

/** A policy for the whole log, one for the reader's tenant, and one for another tenant. */
const POLICIES = [DEFAULT_TENANT_ID, OWN.id, OTHER.id].map(
  (tenantId, version) => ({ version, kind: KIND.retention, decodedHeader: { tenantId } }) as VerifiedEvent,
);

const scanned = (version: number, tenant?: Tenant) => ({
  version,
  id: encodeHex(POLICIES[version]!.decodedHeader!.tenantId),
  tenant,
});

// An index that omitted a hold on the whole log would let withheld payloads pass as expired.
it.each<[string, QueryContext['owner'], unknown[]]>([
  ['a reader of all tenants', undefined, [scanned(0), scanned(1), scanned(2)]],
  ['a reader of one tenant', { tenant: OWN }, [scanned(0), scanned(1, OWN)]],
  ['a reader of the default tenant', { tenant: undefined }, [scanned(0)]],
])('has the index confirm the policies of a range that affect %s', (_reader, owner, policies) => {
  const context = { hash: nativeHash, record: new ProofRecord(), clock: () => ({ now: 0 }), owner };
  expect([...applyHoldsToRange(POLICIES, context)]).toEqual([{ policies }]);
});
