// Copies verified headers and payloads to an archive, and deletes erased and expired payloads.
// Every operation is idempotent. A true tombstone is final, so a lagging archiver cannot undo it.
import { createConcurrencyLimiter } from '../base/concurrency-limit.ts';
import { QedError } from '../base/errors.ts';
import { equalBytes } from '../crypto/encoding.ts';
import { KIND } from '../protocol/entry-kinds.ts';
import { payloadStatus } from '../protocol/proofs/payloads.ts';
import { erasureCovers } from '../protocol/system-events/erasure.ts';
import { heldSince, outlivesExpiry } from '../protocol/system-events/retention.ts';
import { isDefaultTenant, isTenantName } from '../protocol/tenant.ts';
import { type ReplayedEvent } from '../replay/events.ts';
import { type NamedPayload, type PayloadItem } from '../replay/log-source.ts';
import { emptyCounts, payloadProblem, type PayloadCounts } from '../replay/payload-rules.ts';
import { createTenantCache } from '../protocol/tenant-cache.ts';
import { corruptFile, type WritableFiles } from '../storage/archive-files.ts';
import { deadlineOf } from '../storage/segments/payload-block.ts';
import {
  bundleEnd,
  chunkPath,
  encodeChunk,
  HEADERS,
  PAYLOADS,
  updateChunks,
  type ChunkUpdate,
} from './chunks.ts';
import { policyOf, type LoggedConfig } from './logged-config.ts';
import { NO_PAYLOADS } from './private-reader.ts';
import {
  asErasure,
  bundlesIn,
  createAccounting,
  erasedBy,
  eventsIn,
  tenantSecretIn,
  type PrivateSource,
} from './private-source.ts';
import { checkErasure, checkExpiry } from './retention-check.ts';
import { GROUP_VERSIONS, groupOf, viewOf, type SyncState } from './sync-state.ts';

export interface CopyContext extends Pick<ChunkUpdate<unknown>, 'createFrom'> {
  readonly files: WritableFiles;
  readonly source: PrivateSource;
  readonly state: SyncState;
  readonly config: LoggedConfig;
  /** The source has enforced the policies on its erasures. */
  readonly isLeader: boolean;
  readonly now: () => number;
  /** Reads the largest size that the archive shows the log to have signed. */
  readonly signedSize: () => Promise<number>;
}

type RewriteCheck = NonNullable<ChunkUpdate<PayloadItem>['checkRewrite']>;

/** Bundles written concurrently. */
const CONCURRENCY = 8;

/** Copies versions [from, to), and counts what the archive then has for them. */
export async function copyRange(context: CopyContext, from: number, to: number): Promise<PayloadCounts> {
  const { source, state, config } = context;
  const secretAt = state.secretVersion ?? Infinity;
  let secret = secretAt < from ? tenantSecretIn(await eventsIn(source, secretAt, secretAt + 1)) : undefined;
  const counts = emptyCounts();
  const copyBundle = createBundleCopy(context, () => secret, counts);
  const limiter = createConcurrencyLimiter(CONCURRENCY);
  try {
    for await (const events of bundlesIn(source, from, to)) {
      secret ??= tenantSecretIn(events);
      // Without the secret, the stored payloads of tenants would appear corrupt and be replaced.
      if (!secret && events.some(({ header }) => !isDefaultTenant(header.tenantId)))
        secret = await config.secretBefore(source, events[0]!.version);
      await limiter.run(() => copyBundle(events));
      for (const event of events) {
        // A hold applies to the missing payloads of the bundles in flight too.
        if (event.kind === KIND.retention) await limiter.end();
        config.observe(event);
        // This copy may be the last one, so the log key alone must not be enough to empty it.
        if (event.kind === KIND.erasure && !context.isLeader)
          await checkErasure(
            source,
            event,
            await config.policiesBefore(source, event.version),
            context.now(),
          );
        if (event.version >= state.size) {
          checkExpiry(event, viewOf(state));
          trackConfig(state, event, context.now());
        }
        if (event.kind === KIND.erasure) await limiter.end().then(() => erase(context, event));
      }
    }
  } finally {
    await limiter.end();
  }
  return counts;
}

function createBundleCopy(context: CopyContext, secret: () => Uint8Array | undefined, counts: PayloadCounts) {
  const { files, source, state, now, createFrom } = context;
  const account = createAccounting(source, { now });
  const tenantOf = createTenantCache(source.hash, secret);

  function merge(event: ReplayedEvent, stored: PayloadItem, offered: PayloadItem): PayloadItem {
    if (!stored) return offered;
    if ('erasedBy' in stored) return stored;
    const tenant = isTenantName(stored.tenant) ? tenantOf(stored.tenant) : undefined;
    // An erasure that is yet to be copied may violate a policy. It is applied once it is checked.
    if (offered && (erasureIn(offered) ?? -1) < (createFrom ?? state.size)) return offered;
    const problem = payloadProblem(source.hash, event, stored, tenant);
    if (problem === undefined) return stored;
    // Only the response may be corrupt, and the file may have the last copy.
    if (!offered) throw corruptPayload(files, event.version, problem);
    return offered;
  }

  function track(event: ReplayedEvent, item: PayloadItem): void {
    const { version, kind, header } = event;
    if (kind !== KIND.client) return;
    const status =
      item && 'erasedBy' in item
        ? 'erased'
        : payloadStatus({ version, kind, payload: item?.payload }, header, undefined, { now: now() });
    const isHeld = status === 'expired' && trackExpired(state, event, now());
    // A new event's hold may be lifted later in this run, so only the retry counts it as withheld.
    if (status !== 'not-stored') counts[isHeld && version < state.size ? 'withheld' : status] += 1;
    // Under a hold, the source may still have an expired payload that this run did not request.
    const isSkipped = status === 'expired' && source.payloads === NO_PAYLOADS;
    if (status === 'withheld' || isHeld || isSkipped) state.withheld.add(groupOf(version));
    if (status === 'present') scheduleExpiry(state, event);
  }

  async function writePage(events: readonly ReplayedEvent[], items: readonly PayloadItem[]): Promise<void> {
    const { from, to } = rangeOf(events);
    const merged: PayloadItem[] = [];
    const dropped = new Map<number, number>();
    function itemAt(version: number, stored: PayloadItem): PayloadItem {
      const isDropped = dropped.has(version) && dropped.get(version) === erasureIn(stored);
      const i = version - from;
      merged[i] = merge(events[i]!, isDropped ? undefined : stored, items[i]);
      return merged[i];
    }
    // Later versions are verified with their own page.
    const checkRewrite = createRewriteCheck(context, from);
    const update = { from, to, createFrom, checkRewrite, itemAt };
    await updateChunks(files, PAYLOADS, update);
    // After the chunks were read, because another archiver may have erased a payload meanwhile.
    const judge = createTombstoneCheck(source);
    const unproven = new Set<number>();
    for (const [i, event] of events.entries()) {
      const by = erasureIn(merged[i]);
      if (by === undefined || by === erasureIn(items[i])) continue;
      const verdict = await judge(event, by);
      if (verdict === 'false') dropped.set(event.version, by);
      if (verdict === 'unproven') unproven.add(i);
    }
    if (dropped.size > 0) await updateChunks(files, PAYLOADS, update);
    for (const [i, event] of events.entries()) track(event, unproven.has(i) ? undefined : merged[i]);
  }

  return async (events: readonly ReplayedEvent[]): Promise<void> => {
    const { from, to } = rangeOf(events);
    const items = events.map(headerItem);
    await updateChunks(files, HEADERS, {
      from,
      to,
      createFrom,
      itemAt: (version) => items[version - from]!,
      // A rewrite would make a corrupt response permanent.
      async checkRewrite(first, kept) {
        const earlier = first < from ? await eventsIn(source, first, from) : [];
        const encoded = encodeChunk(HEADERS, kept.slice(0, earlier.length));
        if (!equalBytes(encoded, encodeChunk(HEADERS, earlier.map(headerItem))))
          throw corruptFile(files, chunkPath(HEADERS, first), 'it has a wrong header');
      },
    });
    await account(events, secret(), writePage);
  };
}

const headerItem = ({ headerBytes: header, payload }: ReplayedEvent) => ({ header, payload });

/** The stored item, if `next` replaces its payload bytes. */
function discarded(stored: PayloadItem, next: PayloadItem): NamedPayload | undefined {
  if (!stored || 'erasedBy' in stored || stored === next) return undefined;
  return next && 'payload' in next && equalBytes(stored.payload, next.payload) ? undefined : stored;
}

/** Corruption can move a payload, so a corrupt chunk may hold the only copy of any payload. */
function keptChunk({ name }: WritableFiles, first: number): QedError {
  return new QedError(
    'archive-damaged',
    `cannot replace the corrupt ${chunkPath(PAYLOADS, first)} of ${name}: it may hold the only copy of a payload`,
    {
      hint: 'Keep this archive, and archive to a new location.',
    },
  );
}

function erasureIn(item: PayloadItem): number | undefined {
  return item && 'erasedBy' in item ? item.erasedBy : undefined;
}

/**
 * An erasure beyond the source's tree cannot be read, and the source may lag. Its tombstone is
 * false only if `signedSize` is given, and does not show that the log has signed the erasure.
 */
function createTombstoneCheck(source: PrivateSource, signedSize?: CopyContext['signedSize']) {
  let signed: number | undefined;
  const erasures = new Map<number, ReturnType<typeof asErasure>>();
  return async ({ version, kind, header }: ReplayedEvent, by: number) => {
    if (!header.stored) return 'false';
    if (by >= source.tree.size)
      return signedSize && by >= (signed ??= await signedSize()) ? 'false' : 'unproven';
    const erasure = erasures.get(by) ?? asErasure((await eventsIn(source, by, by + 1))[0]!);
    erasures.set(by, erasure);
    return erasureCovers(erasure, { version, kind, tenantId: header.tenantId }) ? 'true' : 'false';
  };
}

/**
 * Verifies the items before `to` that a rewrite keeps, because it would make a corrupt response
 * permanent. Items beyond the source's tree are verified by the copy that reaches them.
 * Discarded bytes must be the payload of their version, which is then erased or expired.
 */
function createRewriteCheck(context: CopyContext, to = Infinity): RewriteCheck {
  const { files, source, state, config, now, createFrom = state.size } = context;
  const judge = createTombstoneCheck(source, context.signedSize);

  function isLost({ version, kind, header }: ReplayedEvent): boolean {
    if (kind !== KIND.client) return false;
    const status = payloadStatus({ version, kind }, header, undefined, { now: now() });
    // It may have expired before the hold was known, so it is only fetched again.
    if (
      status === 'expired' &&
      outlivesExpiry(header.expiresAt, heldSince(viewOf(state), header.tenantId), now())
    )
      state.withheld.add(groupOf(version));
    return status === 'withheld' && !state.withheld.has(groupOf(version));
  }

  return async (first, items, stored) => {
    const end = first + items.length;
    if (end < Math.min(bundleEnd(first), createFrom) && !(await files.get(chunkPath(PAYLOADS, end))))
      throw corruptFile(files, chunkPath(PAYLOADS, first), 'it is truncated, or the next chunk is missing');
    const dropped = stored.map((item, i) => discarded(item, items[i]));
    const isDropping = dropped.some(Boolean);
    if (first >= to && !isDropping) return;
    const events = await eventsIn(source, first, isDropping ? end : Math.min(end, to));
    const hasTenants = events.some(({ header }) => !isDefaultTenant(header.tenantId));
    const secret = hasTenants ? await config.secretBefore(source, first + events.length) : undefined;
    const tenantOf = createTenantCache(source.hash, () => secret);
    const problemOf = (event: ReplayedEvent, item: NamedPayload) =>
      payloadProblem(source.hash, event, item, isTenantName(item.tenant) ? tenantOf(item.tenant) : undefined);
    for (const [i, item] of dropped.entries())
      if (item && problemOf(events[i]!, item) !== undefined) throw keptChunk(files, first);
    for (const event of events) {
      if (event.version >= to) break;
      const item = items[event.version - first];
      let problem: string | undefined;
      if (!item) problem = isLost(event) ? 'is missing' : undefined;
      else if ('erasedBy' in item)
        problem = (await judge(event, item.erasedBy)) === 'false' ? 'has a false tombstone' : undefined;
      else problem = problemOf(event, item);
      if (problem !== undefined) throw corruptPayload(files, event.version, problem);
    }
  };
}

function corruptPayload(files: WritableFiles, version: number, problem: string): QedError {
  const folder = chunkPath(PAYLOADS, version).replace(/\d+$/, '');
  return corruptFile(files, folder, `the payload at version ${version} ${problem}`);
}

function rangeOf(events: readonly ReplayedEvent[]): { readonly from: number; readonly to: number } {
  return { from: events[0]!.version, to: events.at(-1)!.version + 1 };
}

/** Records a missing payload that is past its expiry. Returns true if a known hold covers it. */
function trackExpired(state: SyncState, { version, header }: ReplayedEvent, now: number): boolean {
  const group = groupOf(version);
  state.missingUntil.set(group, Math.max(state.missingUntil.get(group) ?? 0, header.expiresAt));
  return outlivesExpiry(header.expiresAt, heldSince(viewOf(state), header.tenantId), now);
}

function trackConfig(state: SyncState, event: ReplayedEvent, now: number): void {
  if (event.kind === KIND['tenant-secret']) state.secretVersion ??= event.version;
  const policy = policyOf(event);
  if (!policy) return;
  const { time, hold } = policy;
  state.policies.push(policy);
  for (const [group, expiresAt] of state.missingUntil) {
    if (!outlivesExpiry(expiresAt, time, now)) state.missingUntil.delete(group);
    else if (hold) state.withheld.add(group);
  }
  for (const group of state.held) state.deadlines.set(group, 0);
  state.held.clear();
}

async function erase(context: CopyContext, event: ReplayedEvent): Promise<void> {
  const { files, source } = context;
  const checkRewrite = createRewriteCheck(context);
  for await (const versions of erasedBy(source, event))
    await updateChunks(files, PAYLOADS, {
      from: versions[0]!,
      to: versions.at(-1)! + 1,
      checkRewrite,
      itemAt: (version, stored) =>
        versions.includes(version) && !(stored && 'erasedBy' in stored)
          ? { erasedBy: event.version }
          : stored,
    });
}

/** Deadlines are rounded up as on a node, which bounds how often a chunk is rewritten. */
function scheduleExpiry(
  { deadlines }: SyncState,
  { version, time, header: { expiresAt } }: ReplayedEvent,
): void {
  if (expiresAt === 0) return;
  const group = groupOf(version);
  deadlines.set(
    group,
    Math.min(deadlines.get(group) ?? Number.MAX_SAFE_INTEGER, deadlineOf({ time, expiresAt })),
  );
}

/** Deletes the payloads of a group that expired by `before` and are not held. */
export async function expireGroup(context: CopyContext, group: number, before: number): Promise<void> {
  const { files, source, state, config } = context;
  const checkRewrite = createRewriteCheck(context);
  const view = await config.policiesBefore(source, source.tree.size);
  state.deadlines.delete(group);
  for await (const events of bundlesIn(source, group, group + GROUP_VERSIONS)) {
    const expired = new Set<number>();
    for (const event of events) {
      const { expiresAt, tenantId } = event.header;
      if (expiresAt === 0 || expiresAt > before) scheduleExpiry(state, event);
      else if (heldSince(view, tenantId) !== null) state.held.add(group);
      else expired.add(event.version);
    }
    const itemAt = (version: number, stored: PayloadItem) =>
      expired.has(version) && stored && 'payload' in stored ? undefined : stored;
    if (expired.size > 0) await updateChunks(files, PAYLOADS, { ...rangeOf(events), checkRewrite, itemAt });
  }
}
