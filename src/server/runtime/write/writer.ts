// The entry points of the write path: client events, system events and forwarded records.
import { decodeLogItem, entryCountOf } from '../../state/record.ts';
import { loadScope, namedVersions } from '../../state/erasure-scope.ts';
import { KIND } from '../../../core/protocol/entry-kinds.ts';
import { DIGEST_BYTES } from '../../../core/crypto/hash.ts';
import { QedError } from '../../../core/base/errors.ts';
import { type Backpressure } from './backpressure.ts';
import { createInitializer } from './initial-settings.ts';
import { proposerLimits, type Added } from './proposer.ts';
import { type Place } from './sequence.ts';
import { checkRequest } from './validate-request.ts';
import { type NodeContext, type Sender, type Writer } from '../node.ts';
import { type AppendRequest, randomSeed, systemRequest } from '../../state/request.ts';
import { TENANT_SECRET_BYTES, tenantIdOf } from '../../../core/protocol/tenant.ts';
import { isActivityKind } from '../../../core/protocol/system-events/activity.ts';
import { tenantSecretEvent } from '../../../core/protocol/system-events/tenant-secret.ts';
import { nodeClock } from '../../../core/base/clock.ts';
import { type ClockSkewGuard } from '../safety/clock-skew.ts';
import { createTenantRateLimit } from './tenant-rate-limit.ts';
import { createTenantShares } from './tenant-shares.ts';

export function createWriter(context: NodeContext, backpressure: Pick<Backpressure, 'wait'>): Writer {
  const { state, engine, hash, health, metrics, tracing, pipeline } = context;
  const createLimit = () =>
    context.tenantRateMax
      ? createTenantRateLimit(context.tenantRateMax, context.monotonic ?? nodeClock.now)
      : undefined;
  const charge = createLimit();
  const chargeErasure = createLimit();
  const withinShares = createTenantShares({
    queue: proposerLimits,
    storedKeys: () => state.idempotency.table.keys,
    now: nodeClock.now,
  });
  const logInitialSettings = createInitializer(context);
  let loggingSecret: Promise<unknown> | undefined;

  /** May throw synchronously. Each `async` function on this path costs every append. */
  function propose(request: AppendRequest, place?: Place): Promise<Added> {
    health.checkWritable();
    checkRequest(request);
    // Rejected before it is proposed, so that the client can safely retry on another node.
    const { alarm } = engine.status();
    if (alarm) throw alarm;
    const initializing = logInitialSettings();
    if (initializing) return initializing.then(() => propose(request, place));
    const { add } = pipeline().proposer;
    const lacksSecret = request.tenants?.some(Boolean) && !state.view.tenantSecret;
    return lacksSecret
      ? logTenantSecret(request.writer).then(() => add(request, place))
      : add(request, place);
  }

  function proposeAfterWait(
    request: AppendRequest,
    sender: Sender | undefined,
    place: Place | undefined,
  ): Promise<Added> {
    const proposeTraced = () => {
      tracing?.recorder.add(request.gateway ? 'gateway' : 'client', entryCountOf(request));
      return propose(request, place);
    };
    return backpressure.wait(request, sender)?.then(proposeTraced) ?? proposeTraced();
  }

  /**
   * Charges the request before it waits, so that one above the limit is refused at once. Retries
   * are refunded, or an OTLP export in several parts would never get past the first.
   */
  async function proposeLimited(
    request: AppendRequest,
    sender: Sender | undefined,
    place: Place | undefined,
  ): Promise<Added> {
    const refund = charge?.(request.eventDigests.length / DIGEST_BYTES, request.tenants);
    try {
      const added = await proposeAfterWait(request, sender, place);
      if (added.kind !== 'logged') refund?.();
      return added;
    } catch (error) {
      if (error instanceof QedError && error.code !== 'outcome-unknown') refund?.();
      throw error;
    }
  }

  /** If another node's secret is applied first, this one is rejected and that one is used. */
  function logTenantSecret(writer: string): Promise<unknown> {
    const value = { secret: crypto.getRandomValues(new Uint8Array(TENANT_SECRET_BYTES)), salt: randomSeed() };
    return (loggingSecret ??= pipeline()
      .proposer.add(systemRequest(hash, tenantSecretEvent, value, { writer }))
      .finally(() => (loggingSecret = undefined)));
  }

  async function ensureTenantSecret(writer: string): Promise<void> {
    if (state.view.tenantSecret) return;
    health.checkWritable();
    await logInitialSettings();
    await logTenantSecret(writer);
  }

  /** What an erasure covers. Undefined if it names a future version, which admission rejects. */
  async function resolveErasure({
    kind,
    events,
    tenants,
    writer,
  }: AppendRequest): Promise<AppendRequest['scope']> {
    health.checkWritable();
    // Without the secret, a named tenant would resolve to the default one.
    if (tenants?.some(Boolean)) await ensureTenantSecret(writer);
    const named = namedVersions(kind, events?.[0]);
    if (named.some((version) => version >= state.balloon.size)) return undefined;
    try {
      return await loadScope(state.entries, named, tenantIdOf(state.tenantOf(tenants?.[0])));
    } catch (error) {
      throw health.reportReadError(error);
    }
  }

  return {
    ensureInitialSettings: async () => logInitialSettings(),
    ensureTenantSecret,
    chargeErasure: (tenant) => void chargeErasure?.(1, [tenant]),
    async add({
      key,
      seed = randomSeed(),
      writer = '',
      eventDigests,
      tenants,
      labels,
      events,
      gateway,
      ifAbsent,
      sender,
      place,
    }) {
      try {
        const count = eventDigests.length / DIGEST_BYTES;
        const request = { key, seed, writer, eventDigests, tenants, labels, events, gateway, ifAbsent };
        const append = () => (charge ? proposeLimited : proposeAfterWait)(request, sender, place);
        const boundTenant = state.view.credentials.get(writer)?.tenant;
        const added = await (boundTenant ? withinShares(boundTenant, request, append) : append());
        if (place) place.isSettled = true;
        if (added.kind === 'present') throw digestPresent();
        if (added.kind === 'rejected')
          throw new QedError('bad-request', `cannot append: ${reasonFor(added)}`);
        if (added.kind === 'logged') metrics.added.inc(count);
        return added;
      } catch (error) {
        if (place && error instanceof QedError && error.kind === 'caller') place.isSettled = true;
        metrics.refused.inc({ code: error instanceof QedError ? error.code : 'bug' });
        throw error;
      }
    },
    async addSystemEvent(type, value, writer, tenant, readAtSize) {
      const request = systemRequest(hash, type, value, { writer, tenant, readAtSize });
      const scope = type.kind === KIND.erasure ? await resolveErasure(request) : undefined;
      // The salted digest is an idempotency key that never expires, as an outage may last hours.
      const ifAbsent = isActivityKind(type.kind) || undefined;
      const added = await propose({ ...request, scope, ifAbsent });
      if (added.kind === 'logged' || added.kind === 'present') return { ...added, scope };
      throw new QedError('system-event-rejected', reasonFor(added));
    },
  };
}

function digestPresent(): QedError {
  return new QedError('digest-present', 'cannot append: the log already has the digest of this event', {
    hint: 'Request a membership proof to find its version.',
  });
}

function reasonFor({ reason = 'the request conflicts with the state of the log' }: Added): string {
  return reason;
}

/**
 * Validates a forwarded record before the leader proposes it: every node must be able to apply it,
 * and its timestamp is permanent.
 */
export function acceptsForwarded(clocks: ClockSkewGuard, payload: Uint8Array): boolean {
  try {
    const item = decodeLogItem(payload);
    return 'since' in item && clocks.accepts(item.time);
  } catch {
    return false;
  }
}
