// A log can hide a hold behind an old head until the auditor has accepted a missing payload as
// expired. Such payloads are therefore checked against the policies that are replayed later.
import { isHeldIn } from '../../src/archive/holds.ts';
import { concatAll, encodeHex, encodeU64, readU64 } from '../../src/crypto/encoding.ts';
import { type Header } from '../../src/protocol/header.ts';
import { type AuditReplica } from '../../src/replay/audit-replica.ts';
import { type Store } from '../../src/storage/store.ts';

const EXPIRED = Uint8Array.of(0x78, 0x70); // x p
/** u64(expiresAt), u64(size), tenantId[16]. */
const ROW_BYTES = 32;

/** A hold that covers any missing payload of a tenant also covers the last one to expire. */
interface LastExpiry extends Pick<Header, 'tenantId' | 'expiresAt'> {
  /** The size whose policies allowed the deletion. Earlier policies may have a lifted hold. */
  readonly size: number;
}

export function openExpiredPayloads(state: Store, replica: Pick<AuditReplica, 'size' | 'config'>) {
  const byTenant = new Map<string, LastExpiry>();
  // An empty replica reads all payloads again.
  const saved = replica.size === 0 ? undefined : state.get(EXPIRED);
  for (let at = 0; saved && at < saved.length; at += ROW_BYTES) {
    const row = saved.slice(at, at + ROW_BYTES);
    const [expiresAt, size] = [readU64(row.slice(0, 8))!, readU64(row.slice(8, 16))!];
    const tenantId = row.slice(16);
    byTenant.set(encodeHex(tenantId), { tenantId, expiresAt, size });
  }
  let isSaved = replica.size > 0;

  return {
    add({ tenantId, expiresAt }: Header, size: number): void {
      const tenant = encodeHex(tenantId);
      if (expiresAt <= (byTenant.get(tenant)?.expiresAt ?? 0)) return;
      byTenant.set(tenant, { tenantId: Uint8Array.from(tenantId), expiresAt, size });
      isSaved = false;
    },
    /** Must complete before the replica grows. */
    async save(): Promise<void> {
      if (isSaved) return;
      const rows = [...byTenant.values()];
      const value = concatAll(
        rows.flatMap((one) => [encodeU64(one.expiresAt), encodeU64(one.size), one.tenantId]),
      );
      await state.write([{ type: 'put', key: EXPIRED, value }]);
      isSaved = true;
    },
    isAnyHeld: (): boolean =>
      [...byTenant.values()].some(
        (one) => one.size <= replica.size && isHeldIn(replica.config, one, Date.now()),
      ),
  };
}
