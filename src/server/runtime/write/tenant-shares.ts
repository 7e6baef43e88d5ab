// Limits what the bound keys of one tenant hold of the append queue and of the idempotency table.
//
// A node applies these limits before it proposes a request, so replicated state does not depend on
// them. Like the shares of src/server/http-toolkit, they refuse only a tenant that has used up its
// own.
import { QedError } from '../../../core/base/errors.ts';
import { KEYS_MAX, RETENTION_MS, type Outcome } from '../../state/idempotency.ts';
import { entryCountOf, requestBytes, type AppendRequest } from '../../state/record.ts';
import { type QueueLimits } from './request-queue.ts';

/** A tenant's last request may overdraw this part of the queue, so a large one is never starved. */
const QUEUE_SHARE = 1 / 4;
/**
 * A full idempotency table drops the oldest keys of all tenants early. Once it is half full, a
 * tenant gets this part of it from each node, which leaves room in clusters of up to 15 nodes.
 */
const IDEMPOTENCY_SHARE = 1 / 32;

export interface TenantShareOptions {
  readonly queue: QueueLimits;
  /** The number of keys in the idempotency table. */
  readonly storedKeys: () => number;
  readonly keysMax?: number;
  /** Monotonic time in milliseconds. */
  readonly now: () => number;
}

/** Runs `append`, which queues the request. Rejects with `busy` if a share is used up. */
export type WithinShares = <Result extends Pick<Outcome, 'kind'>>(
  tenant: string,
  request: AppendRequest,
  append: () => Promise<Result>,
) => Promise<Result>;

export function createTenantShares({
  queue,
  storedKeys,
  keysMax = KEYS_MAX,
  now,
}: TenantShareOptions): WithinShares {
  /** The unsettled requests of each tenant that has any. */
  const pending = new Map<string, { events: number; bytes: number }>();
  const recentKeys = createRecentCounts(RETENTION_MS, now);

  return async (tenant, request, append) => {
    const held = pending.get(tenant) ?? { events: 0, bytes: 0 };
    if (held.events >= QUEUE_SHARE * queue.eventsMax || held.bytes >= QUEUE_SHARE * queue.bytesMax)
      throw new QedError('busy', `the tenant has too many pending appends (${held.events} events)`, {
        hint: 'Retry soon, and send fewer requests at once.',
      });
    if (request.key && storedKeys() >= keysMax / 2 && recentKeys.get(tenant) >= IDEMPOTENCY_SHARE * keysMax)
      throw new QedError('busy', 'the tenant has too many recent idempotency keys', {
        hint: 'Retry later, and send many events in each request.',
      });
    const events = entryCountOf(request);
    const bytes = requestBytes(request);
    held.events += events;
    held.bytes += bytes;
    pending.set(tenant, held);
    try {
      const result = await append();
      if (request.key && result.kind === 'logged') recentKeys.increment(tenant);
      return result;
    } finally {
      held.events -= events;
      held.bytes -= bytes;
      if (held.events === 0) pending.delete(tenant);
    }
  };
}

/** Counters that forget each increment after one to two periods. */
function createRecentCounts(periodMs: number, now: () => number) {
  let current = new Map<string, number>();
  let previous = new Map<string, number>();
  let currentPeriod = Math.floor(now() / periodMs);

  function advance(): void {
    const period = Math.floor(now() / periodMs);
    if (period === currentPeriod) return;
    previous = period === currentPeriod + 1 ? current : new Map<string, number>();
    current = new Map();
    currentPeriod = period;
  }

  return {
    get(name: string): number {
      advance();
      return (current.get(name) ?? 0) + (previous.get(name) ?? 0);
    },
    increment(name: string): void {
      advance();
      current.set(name, (current.get(name) ?? 0) + 1);
    },
  };
}
