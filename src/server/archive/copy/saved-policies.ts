// The retention policies that earlier runs of a copy have verified, as its mark saves them. Reading
// each one from the archive again would cost every run several requests for each tenant's plan.
//
//   saved = base64( SHA-256(rows) ‖ rows )
//   row   = u64 version ‖ u64 time ‖ tenantId[16] ‖ u32 length ‖ payload
import { ByteReader, ByteWriter } from '../../../core/base/bytes.ts';
import { QedError } from '../../../core/base/errors.ts';
import { concat, equalBytes } from '../../../core/crypto/encoding.ts';
import { nativeHash } from '../../../core/crypto/hash-node.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { TENANT_ID_BYTES } from '../../../core/protocol/tenant.ts';
import { type SystemRow } from '../../state/system-rows.ts';

export function savePolicies(policies: readonly SystemRow[]): string {
  const writer = new ByteWriter();
  for (const { version, time, tenantId, payload } of policies)
    writer.u64(version).u64(time).bytes(tenantId).u32(payload.length).bytes(payload);
  const rows = writer.finish();
  return Buffer.from(concat(nativeHash.digest(rows), rows)).toString('base64');
}

/** The policies by version. Empty if they are absent or damaged, so that they are read again. */
export function loadPolicies(saved = ''): ReadonlyMap<number, SystemRow> {
  const policies = new Map<number, SystemRow>();
  const bytes = Buffer.from(saved, 'base64');
  const rows = bytes.subarray(DIGEST_BYTES);
  if (!equalBytes(nativeHash.digest(rows), bytes.subarray(0, DIGEST_BYTES))) return policies;
  const reader = new ByteReader(
    rows,
    (reason) =>
      new QedError('archive-damaged', `cannot read the policies in the mark of the copy: ${reason}`),
  );
  while (reader.remaining > 0) {
    const [version, time, tenantId] = [reader.u64(), reader.u64(), reader.bytes(TENANT_ID_BYTES)];
    policies.set(version, {
      kind: KIND.retention,
      version,
      time,
      tenantId,
      payload: reader.bytes(reader.u32()),
    });
  }
  return policies;
}
