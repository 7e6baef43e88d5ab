// Proves which rows of the outbox are already in the log. Unlike an idempotency key, a digest does
// not expire, is the same for every API key, and survives erasure.
import { hasCode } from '../../core/base/errors.ts';
import { queryPages } from '../../client/query-pages.ts';
import { runQuery } from '../../core/verify/live/run-query.ts';
import { type Session } from '../../client/session.ts';
import { encodeHex } from '../../core/crypto/encoding.ts';
import { PAGE_EVENTS_MAX } from '../../core/protocol/proofs/chain-query.ts';
import { type FoundEvent } from '../../core/protocol/proofs/multiproof.ts';
import { eventDigestOf, type Tenant } from '../../core/protocol/tenant.ts';
import { membershipsQuery } from '../../core/verify/queries/membership.ts';
import { type LogPosition, type OutboxRow } from './outbox.ts';
import { withRecord } from '../../core/verify/live/recorded-session.ts';

export interface Lookup {
  /** Undefined unless the row's tenant has logged the event with its payload. */
  readonly position: LogPosition | undefined;
  /** False without a position if another writer has logged only the event's digest. */
  readonly isDigestAbsent: boolean;
}

/** Returns what the log has of each row's event. */
export async function lookUp(session: Session, rows: readonly OutboxRow[]): Promise<readonly Lookup[]> {
  const hits = await firstEntries(session, rows);
  const positions = new Map<FoundEvent, LogPosition>();
  const unconfirmed = new Map<string, FoundEvent[]>();
  for (const [i, hit] of hits.entries()) {
    if (!hit) continue;
    const { tenant, position } = rows[i]!;
    if (position?.version === hit.version && position.time === hit.time) positions.set(hit, position);
    else unconfirmed.set(tenant, [...(unconfirmed.get(tenant) ?? []), hit]);
  }
  for (const [tenant, own] of unconfirmed)
    for await (const [hit, position] of storedEvents(session, tenant, own)) positions.set(hit, position);
  return hits.map((hit) => ({ position: hit ? positions.get(hit) : undefined, isDigestAbsent: !hit }));
}

/** The first entry with each row's digest, in one request for all tenants. */
async function firstEntries(
  session: Session,
  rows: readonly OutboxRow[],
): Promise<readonly (FoundEvent | null)[]> {
  const { hash } = session.primitives;
  try {
    const tenants = new Map<string, Tenant | undefined>();
    for (const { tenant } of rows)
      if (!tenants.has(tenant)) tenants.set(tenant, await session.resolveTenant(tenant));
    const digests = rows.map(({ payload, tenant }) =>
      eventDigestOf(hash, Buffer.from(payload), tenants.get(tenant)),
    );
    return (await runQuery(withRecord(session), membershipsQuery(digests, hash))).result.events;
  } catch (error) {
    if (hasCode(error, 'log-empty', 'tenant-key-missing')) return rows.map(() => null);
    throw error;
  }
}

/**
 * Yields the hits that the tenant has logged with a payload. Another writer could suppress an event
 * by logging only its digest, so such an entry is skipped, and the search continues after it.
 */
async function* storedEvents(session: Session, tenant: string, hits: readonly FoundEvent[]) {
  const open = new Set(hits);
  for (let from = 0, limit = hits.length; open.size > 0; limit = Math.min(2 * limit, PAGE_EVENTS_MAX)) {
    from = Math.max(from, Math.min(...Array.from(open, ({ version }) => version)));
    const stored = new Map<string, LogPosition>();
    let count = 0;
    for await (const { events } of queryPages(withRecord(session), [], {
      tenant,
      from,
      limit,
      order: 'asc',
      digestsOnly: true,
    })) {
      for (const { version, time, eventDigest, decodedHeader } of events) {
        if (decodedHeader?.stored) stored.set(encodeHex(eventDigest), { version, time });
        from = version + 1;
      }
      count += events.length;
    }
    for (const hit of open) {
      const position = stored.get(encodeHex(hit.eventDigest));
      if (!position) continue;
      open.delete(hit);
      yield [hit, position] as const;
    }
    if (count < limit) return;
  }
}
