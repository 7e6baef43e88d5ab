// A token bucket per tenant that holds one second of events. A request needs only one token and
// may overdraw the bucket, so that a bulk larger than the limit is delayed but never starved.
import { QedError } from '../../../core/base/errors.ts';

const BURST_MS = 1_000;
const TENANTS_MAX = 100_000;

/** Charges all tenants of a request, or none and throws. Returns a function that refunds them. */
export type TenantRateLimit = (count: number, tenants?: readonly (string | null | undefined)[]) => () => void;

/** `now` is monotonic, in milliseconds. */
export function createTenantRateLimit(
  rate: number,
  now: () => number,
  tenantsMax = TENANTS_MAX,
): TenantRateLimit {
  // When each token bucket will be full again; full buckets have no entry. Time is scaled so that
  // one unit refills one token.
  const fullAt = new Map<string, number>();
  let sweepAt = 0;

  function check(names: readonly string[], time: number): void {
    const deficit =
      names.reduce((max, name) => Math.max(max, (fullAt.get(name) ?? time) - time), 0) + 1 - rate;
    if (deficit > 0)
      throw new QedError('rate-limited', `rate limit of ${rate} events per second and tenant exceeded`, {
        retryAfterSeconds: Math.ceil(deficit / rate),
      });
    if (fullAt.size >= tenantsMax && names.some((name) => !fullAt.has(name)))
      throw new QedError('rate-limited', 'too many tenants are appending at once', { retryAfterSeconds: 1 });
  }

  return (count, tenants) => {
    const time = (now() * rate) / BURST_MS;
    if (time >= sweepAt) {
      for (const [name, at] of fullAt) if (at <= time) fullAt.delete(name);
      sweepAt = time + rate;
    }
    const counts = new Map<string, number>(tenants ? [] : [['', count]]);
    for (const name of tenants ?? []) counts.set(name ?? '', (counts.get(name ?? '') ?? 0) + 1);
    check([...counts.keys()], time);
    for (const [name, events] of counts) fullAt.set(name, Math.max(fullAt.get(name) ?? 0, time) + events);
    return () => {
      for (const [name, events] of counts) {
        const at = fullAt.get(name);
        if (at !== undefined) fullAt.set(name, at - events);
      }
    };
  };
}
