// Proves that a gateway's events are in a log: by receipts from its nodes, or from its archive.
import { QedError } from '../base/errors.ts';
import { latest, snapshot } from '../client/proof-requests.ts';
import {
  acceptSnapshot,
  deadline,
  linearizableSession,
  notRolledBack,
  postJson,
  type Session,
} from '../client/session.ts';
import { concat, concatAll, encodeHex, encodeU64, equalBytes } from '../crypto/encoding.ts';
import { nativeHash as hash } from '../crypto/hash-node.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { labelDigest } from '../protocol/labels.ts';
import {
  checkAppendResponse,
  parseAppendResponse,
  type AppendResponse,
} from '../protocol/proofs/receipt-verify.ts';
import { gatewaySaltKey, saltsOf } from '../protocol/salt.ts';
import { tenantSecretEvent } from '../protocol/system-events/tenant-secret.ts';
import { blind, tenantFromSecret, tenantIdOf, type Tenant } from '../protocol/tenant.ts';
import { readEvents, type ReplayedEvent } from '../replay/events.ts';
import { type HeaderReader } from '../replay/log-source.ts';
import { type Tree } from '../replay/tile-reader.ts';
import { decodeEntry, ENTRY_KIND_AT, type Entry } from '../trees/history/entry.ts';
import { TILE_WIDTH } from '../trees/history/position.ts';
import { type AcceptedEvent, type Location } from './spool.ts';

export interface RangePosition {
  readonly range: number;
  readonly secret: Uint8Array;
  /** Determines the salts of the events. */
  readonly saltSecret: Uint8Array;
  readonly offset: number;
}

export interface Inclusion {
  /** Of a prefix of the events. */
  readonly locations: readonly Location[];
  /** Problems that leave inclusion proven: a wrong time, or a payload that was not stored. */
  readonly alerts: readonly QedError[];
}

export interface LogReader {
  /** Whether the log still has an event that was proven earlier. */
  readonly has: (location: Location) => Promise<boolean>;
  /**
   * Proves a prefix of the events, which is empty if the log has no such offset. Throws
   * `receipt-mismatch` if it has other events there. None precedes version `since`.
   */
  readonly recover: (
    events: readonly AcceptedEvent[],
    at: RangePosition,
    since: number,
  ) => Promise<Inclusion>;
}

export const NOT_INCLUDED: Inclusion = { locations: [], alerts: [] };

export function hasCode(error: unknown, ...codes: readonly QedError['code'][]): error is QedError {
  return error instanceof QedError && codes.includes(error.code);
}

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
export function nodeReader(base: Session): LogReader {
  const session = linearizableSession(base);
  return {
    async has({ version, batchId }) {
      try {
        if ((await latest(session)).signedSnapshot.snapshot.version < version) return false;
      } catch (error) {
        // An empty log has no proofs. Trusting this response never releases an event.
        if (hasCode(error, 'log-empty')) return false;
        throw error;
      }
      return equalBytes(batchIdOf((await snapshot(session, version)).snapshot), batchId);
    },
    recover: (events, at) =>
      notRolledBack(session, async (attempt, since) => {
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
      }),
  };
}

/** Proofs of the entries that a log has lost stay valid, so a proxy can replay them. */
export function upToSize(reader: LogReader, size: number): LogReader {
  return {
    has: async (location) => location.version < size && (await reader.has(location)),
    async recover(...query) {
      const { locations, alerts } = await reader.recover(...query);
      const kept = locations.filter(({ version }) => version < size);
      return kept.length === 0 ? NOT_INCLUDED : { locations: kept, alerts };
    },
  };
}

/** An archive issues no receipts, so its headers are scanned for the salts of the offsets. */
export function archiveReader(tree: Tree, headers: HeaderReader): LogReader {
  async function* scan(since: number, kind: number): AsyncGenerator<readonly [ReplayedEvent, Uint8Array]> {
    if (since >= tree.size) return;
    for await (const { name, entries } of tree.bundles(Math.floor(since / TILE_WIDTH))) {
      if (!entries.some((entry) => entry[ENTRY_KIND_AT] === kind)) continue;
      const events = await readEvents(headers, hash, name.index * TILE_WIDTH, concatAll(entries));
      for (const [i, event] of events.entries()) if (event.kind === kind) yield [event, entries[i]!];
    }
  }

  let tenantSecret: Promise<Uint8Array | undefined> | undefined;
  async function findTenantSecret(): Promise<Uint8Array | undefined> {
    for await (const [{ payload }] of scan(0, tenantSecretEvent.kind))
      return payload && tenantSecretEvent.decode(payload)?.secret;
    return undefined;
  }

  async function matches(logged: ReplayedEvent, event: AcceptedEvent): Promise<boolean> {
    if (event.tenant === undefined) return isSameEvent(logged, event, undefined);
    const secret = await (tenantSecret ??= findTenantSecret());
    return secret !== undefined && isSameEvent(logged, event, tenantFromSecret(hash, secret, event.tenant));
  }

  return {
    async has({ version, batchId }) {
      if (version >= tree.size) return false;
      const { entries } = await tree.bundle(Math.floor(version / TILE_WIDTH));
      return equalBytes(archivedBatchId(entries[version % TILE_WIDTH]!), batchId);
    },
    async recover(events, { range, saltSecret, offset }, since) {
      const saltKey = gatewaySaltKey(hash, saltSecret, range);
      const locations: Location[] = [];
      let notStored: QedError | undefined;
      for await (const [logged, entry] of scan(since, KIND.client)) {
        if (!equalBytes(logged.header.salt, saltsOf(hash, saltKey, offset + locations.length, 1))) continue;
        if (!(await matches(logged, events[locations.length]!)))
          throw new QedError(
            'receipt-mismatch',
            `the archive has another event at version ${logged.version}`,
          );
        if (events[locations.length]!.event && !logged.header.stored)
          notStored ??= new QedError('payload-not-stored', `version ${logged.version} has no stored payload`);
        locations.push({ version: logged.version, range, batchId: archivedBatchId(entry) });
        if (locations.length === events.length) break;
      }
      return { locations, alerts: notStored ? [notStored] : [] };
    },
  };
}

function archivedBatchId(bytes: Uint8Array): Uint8Array {
  const entry = decodeEntry(bytes);
  if (!entry) throw new QedError('archive-damaged', 'an entry of the archive is malformed');
  return batchIdOf(entry);
}

function isSameEvent(
  { eventDigest, header }: ReplayedEvent,
  event: AcceptedEvent,
  tenant: Tenant | undefined,
): boolean {
  return (
    equalBytes(eventDigest, blind(hash, event.eventDigest, tenant)) &&
    equalBytes(header.tenantId, tenantIdOf(tenant)) &&
    header.given.length === event.labels.length &&
    header.given.every((link, i) => equalBytes(link.labelDigest, labelDigest(hash, event.labels[i]!, tenant)))
  );
}
