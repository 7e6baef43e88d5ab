// A log can hide a hold or a longer lifetime behind an old head until the auditor has accepted a
// missing payload as expired. Such payloads are therefore checked against later policies.
import { withPolicy } from '../../src/server/archive/holds.ts';
import { eventsOfKind, type PrivateSource } from '../../src/server/archive/private-source.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { KIND } from '../../src/core/protocol/entry-kinds.ts';
import { concatAll, encodeHex, encodeU64, readU64 } from '../../src/core/crypto/encoding.ts';
import { type LogView } from '../../src/core/protocol/system-events/log-view.ts';
import {
  effectivePolicy,
  outlivesExpiry,
  type ExpiringEvent,
} from '../../src/core/protocol/system-events/retention.ts';
import { AUDIT_ENTRIES, type AuditReplica } from '../../src/server/replay/audit-replica.ts';

/** Rows of u64(expiresAt), u64(size), tenantId[16], u64(version), u64(policy). */
const EXPIRED = { key: Uint8Array.of(0x78, 0x76), rowBytes: 48 }; // x v
/** The key of such rows in a format that is not read. Ignoring them would forget the payloads. */
const OTHER_FORMAT = Uint8Array.of(0x78, 0x70); // x p

/**
 * The last to expire of the missing payloads that one tenant logged under one policy. An extension
 * ends at the version of a policy, so whatever covers one of those payloads also covers this one.
 */
interface LastExpiry extends ExpiringEvent {
  /** The version of that policy. */
  readonly policy: number;
  /** The size whose policies allowed the deletion. Earlier policies may have a lifted hold. */
  readonly size: number;
}

const keyOf = ({ tenantId, policy }: LastExpiry): string => `${encodeHex(tenantId)} ${policy}`;

/** Throws if the replica at `path` has rows that cannot be read. */
export function checkRowFormat({ store }: AuditReplica, path: string): void {
  if (store.get(OTHER_FORMAT) === undefined) return;
  throw new QedError('store-corrupt', `the auditor's replica in ${path} is from another build of qed`, {
    hint: 'Remove "replica" from the state directory, to replay the log from the beginning.',
  });
}

function* savedRows({ store }: AuditReplica): Generator<LastExpiry> {
  const saved = store.get(EXPIRED.key);
  for (let at = 0; saved && at < saved.length; at += EXPIRED.rowBytes) {
    const row = saved.slice(at, at + EXPIRED.rowBytes);
    yield {
      expiresAt: readU64(row, 0)!,
      size: readU64(row, 8)!,
      tenantId: row.slice(16, 32),
      version: readU64(row, 32)!,
      policy: readU64(row, 40)!,
    };
  }
}

/** The version of the policy under which an event was logged. */
function policyOf({ tenantId, version }: ExpiringEvent, view: LogView): number {
  let policy = effectivePolicy(view, tenantId);
  while (policy && policy.version > version) policy = policy.superseded;
  return policy?.version ?? 0;
}

export function openExpiredPayloads(replica: AuditReplica, now: () => number) {
  const rows = new Map([...savedRows(replica)].map((one) => [keyOf(one), one]));
  /** The policies that were found to cover no row. Only a new policy can change that. */
  let cleared: LogView['policies'] | undefined;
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
  async function isHeld(event: ExpiringEvent, source: PrivateSource, signal?: AbortSignal): Promise<boolean> {
    await readPolicies(source, signal);
    const { config, size } = ahead;
    if (outlivesExpiry(event, config, now())) return true;
    const row = {
      ...event,
      tenantId: Uint8Array.from(event.tenantId),
      policy: policyOf(event, config),
      size,
    };
    if (row.expiresAt > (rows.get(keyOf(row))?.expiresAt ?? 0)) {
      rows.set(keyOf(row), row);
      isSaved = false;
    }
    return false;
  }

  /** Must complete before the replica grows. */
  async function save(): Promise<void> {
    if (isSaved) return;
    const parts = [...rows.values()].flatMap((one) => [
      encodeU64(one.expiresAt),
      encodeU64(one.size),
      one.tenantId,
      encodeU64(one.version),
      encodeU64(one.policy),
    ]);
    await replica.store.write([{ type: 'put', key: EXPIRED.key, value: concatAll(parts) }]);
    isSaved = true;
  }

  function withheld(): QedError | undefined {
    const { config, size } = replica;
    const isRequired = (one: LastExpiry) => one.size <= size && outlivesExpiry(one, config, now());
    if (cleared === config.policies || ![...rows.values()].some(isRequired)) {
      cleared = config.policies;
      return undefined;
    }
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
