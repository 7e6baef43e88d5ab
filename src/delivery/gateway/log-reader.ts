// Proves that a gateway's events are in a log, by receipts from its nodes.
import { hasCode, QedError } from '../../core/base/errors.ts';
import { snapshot } from '../../client/proof-requests.ts';
import { latest, acceptSnapshot, notRolledBack } from '../../core/verify/live/accept-snapshot.ts';
import { type Session } from '../../client/session.ts';
import { deadline } from '../../core/verify/live/session.ts';
import { postJson } from '../../core/verify/live/caller.ts';
import { concat, encodeHex, encodeU64, equalBytes } from '../../core/crypto/encoding.ts';
import { nativeHash as hash } from '../../core/crypto/hash-node.ts';
import {
  checkAppendResponse,
  parseAppendResponse,
  type AppendResponse,
} from '../../core/protocol/proofs/receipt-verify.ts';
import { type Tenant } from '../../core/protocol/tenant.ts';
import { type Entry } from '../../core/trees/history/entry.ts';
import { type AcceptedEvent, type Location } from './spool.ts';

export interface RangePosition {
  readonly range: number;
  readonly secret: Uint8Array;
  /** Determines the salts of the events. */
  readonly saltSecret: Uint8Array;
  readonly offset: number;
}

export interface Inclusion {
  /** The locations of a prefix of the events. */
  readonly locations: readonly Location[];
  /** Problems that leave inclusion proven: a wrong time, or a payload that was not stored. */
  readonly alerts: readonly QedError[];
}

export const NOT_INCLUDED: Inclusion = { locations: [], alerts: [] };

function batchIdOf({
  time,
  hyperDigest,
  indexDigest,
}: Pick<Entry, 'time' | 'hyperDigest' | 'indexDigest'>): Uint8Array {
  return hash.digest(concat(encodeU64(time), hyperDigest, indexDigest));
}

/**
 * Verifies a receipt for exactly these events. Its snapshot must not end before version `since`.
 */
export async function acceptReceipt(
  session: Session,
  response: AppendResponse,
  events: readonly AcceptedEvent[],
  { range, saltSecret, offset }: RangePosition,
  since: number,
): Promise<Inclusion> {
  // First, because a rollback also invalidates the cached tenant secret.
  await acceptSnapshot(session, response.signedSnapshot, since, deadline(session));
  const tenants = await resolveTenants(session, events);
  const sent = events.map(({ eventDigest, event, labels, tenant }) => ({
    payloadDigest: eventDigest,
    isPayloadSent: event !== undefined,
    labels,
    tenant: tenants.get(tenant),
  }));
  const gateway = { range, secret: saltSecret, offset };
  const query = { events: sent, gateway, now: session.now(), createdAt: events.at(-1)?.acceptedAt };
  const checked = checkAppendResponse(response, query, hash);
  const batchId = batchIdOf(response.receipt);
  return {
    locations: checked.events.map(({ version }) => ({ version, range, batchId })),
    alerts: checked.incomplete,
  };
}

async function resolveTenants(session: Session, events: readonly AcceptedEvent[]) {
  const tenants = new Map<string | undefined, Tenant | undefined>();
  try {
    for (const { tenant } of events)
      if (tenant !== undefined && !tenants.has(tenant))
        tenants.set(tenant, await session.resolveTenant(tenant));
  } catch (error) {
    if (!hasCode(error, 'tenant-key-missing')) throw error;
    throw new QedError('receipt-mismatch', 'the events have a tenant, but the log has no tenants', {
      cause: error,
    });
  }
  return tenants;
}

/** Needs only the `append` scope. */
export async function hasEvent(session: Session, { version, batchId }: Location): Promise<boolean> {
  try {
    if ((await latest(session)).signedSnapshot.snapshot.version < version) return false;
  } catch (error) {
    // An empty log has no proofs. Trusting this response never releases an event.
    if (hasCode(error, 'log-empty')) return false;
    throw error;
  }
  return equalBytes(batchIdOf((await snapshot(session, version)).snapshot), batchId);
}

export function recoverReceipt(session: Session, events: readonly AcceptedEvent[], at: RangePosition) {
  return notRolledBack(session, async (attempt, since) => {
    const body = { secret: encodeHex(at.secret), offset: at.offset, limit: events.length };
    const json = await attempt.caller
      .callJson(postJson(`/gateways/${at.range}/receipt`, body), deadline(session))
      .catch((error: unknown) => {
        if (!hasCode(error, 'offset-mismatch', 'range-taken')) throw error;
      });
    if (json === undefined) return NOT_INCLUDED;
    const response = parseAppendResponse(json);
    const count = Math.max(response.versions[1] - response.versions[0] + 1, 1);
    return acceptReceipt(attempt, response, events.slice(0, count), at, since);
  });
}
