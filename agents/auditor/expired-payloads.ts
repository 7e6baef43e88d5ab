// A log can hide a hold or a longer lifetime behind an old head until the auditor has accepted a
// missing payload as expired. Such payloads are therefore checked against later policies.
import { isHeldIn, withPolicy } from '../../src/server/archive/holds.ts';
import { eventsOfKind, type PrivateSource } from '../../src/server/archive/private-source.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { KIND } from '../../src/core/protocol/entry-kinds.ts';
import { concatAll, encodeHex, encodeU64, readU64 } from '../../src/core/crypto/encoding.ts';
import { type Header } from '../../src/core/protocol/header.ts';
import { AUDIT_ENTRIES, type AuditReplica } from '../../src/server/replay/audit-replica.ts';

const EXPIRED = Uint8Array.of(0x78, 0x70); // x p
/** u64(expiresAt), u64(size), tenantId[16]. */
const ROW_BYTES = 32;

/** A hold that covers any missing payload of a tenant also covers the last one to expire. */
interface LastExpiry extends Pick<Header, 'tenantId' | 'expiresAt'> {
  /** The size whose policies allowed the deletion. Earlier policies may have a lifted hold. */
  readonly size: number;
}

export function openExpiredPayloads(replica: AuditReplica, now: () => number) {
  const byTenant = new Map<string, LastExpiry>();
  const saved = replica.store.get(EXPIRED);
  for (let at = 0; saved && at < saved.length; at += ROW_BYTES) {
    const row = saved.slice(at, at + ROW_BYTES);
    const expiresAt = readU64(row.slice(0, 8))!;
    const size = readU64(row.slice(8, 16))!;
    const tenantId = row.slice(16);
    byTenant.set(encodeHex(tenantId), { tenantId, expiresAt, size });
  }
  let isSaved = true;
  /** Policies beyond the replica. Kept across passes, so that a retry does not read them again. */
  let ahead = { size: replica.size, config: replica.config };

  async function readPolicies(source: PrivateSource, signal?: AbortSignal): Promise<void> {
    if (ahead.size < replica.size) ahead = { size: replica.size, config: replica.config };
    while (ahead.size < source.tree.size) {
      signal?.throwIfAborted();
      const size = Math.min(source.tree.size, ahead.size + AUDIT_ENTRIES);
      let { config } = ahead;
      for await (const event of eventsOfKind(source, KIND.retention, ahead.size, size))
        config = withPolicy(config, event);
      ahead = { size, config };
    }
  }

  /** Judges a missing payload by the latest policies of the source, and records it if expired. */
  async function isHeld(header: Header, source: PrivateSource, signal?: AbortSignal): Promise<boolean> {
    await readPolicies(source, signal);
    if (isHeldIn(ahead.config, header, now())) return true;
    const { tenantId, expiresAt } = header;
    const tenant = encodeHex(tenantId);
    if (expiresAt > (byTenant.get(tenant)?.expiresAt ?? 0)) {
      byTenant.set(tenant, { tenantId: Uint8Array.from(tenantId), expiresAt, size: ahead.size });
      isSaved = false;
    }
    return false;
  }

  /** Must complete before the replica grows. */
  async function save(): Promise<void> {
    if (isSaved) return;
    const rows = [...byTenant.values()].flatMap((one) => [
      encodeU64(one.expiresAt),
      encodeU64(one.size),
      one.tenantId,
    ]);
    await replica.store.write([{ type: 'put', key: EXPIRED, value: concatAll(rows) }]);
    isSaved = true;
  }

  function withheld(): QedError | undefined {
    const isRequired = (one: LastExpiry) => one.size <= replica.size && isHeldIn(replica.config, one, now());
    if (![...byTenant.values()].some(isRequired)) return undefined;
    return new QedError(
      'payload-withheld',
      'a payload was withheld as expired, but a hold or a longer lifetime covers it',
      {
        hint: 'Once the payload is served, remove "replica" from the state directory.',
      },
    );
  }

  return { isHeld, save, withheld };
}
