// Backoff between the calls of a polling loop. A call backs off only within its own timeout, so
// without this an agent would ask an overloaded node again as soon as that has passed.
import { backoffMs } from '../../../src/core/base/retry.ts';
import { retryAfterMs } from '../../../src/client/transport/classify-response.ts';
import { type Transport } from '../../../src/client/transport/transport.ts';

const BACKOFF = { initialMs: 1_000, maxMs: 20_000 };
/** Limits Retry-After, so that one response cannot suspend a check for long. */
const RETRY_AFTER_MAX_MS = 30_000;

export interface OverloadBackoff {
  /** The transport for the calls. It notes timeouts, and responses with status 429 or 503. */
  readonly transport: Transport;
  /** Makes a call. During a backoff it repeats the last error, so an outage is still reported. */
  readonly withBackoff: <Result>(call: () => Promise<Result>) => Promise<Result>;
}

export function createOverloadBackoff(
  send: Transport,
  now: () => number,
  jitter: () => number,
): OverloadBackoff {
  /** The latest sign of overload. */
  let overload = { retryAfterMs: 0 };
  let failures = 0;
  let pause: { readonly from: number; readonly to: number; readonly error: unknown } | undefined;

  return {
    async transport(method, url, headers, body, signal) {
      signal.addEventListener('abort', () => (overload = { retryAfterMs: 0 }), { once: true });
      const response = await send(method, url, headers, body, signal);
      if (response.status === 429 || response.status === 503)
        overload = { retryAfterMs: retryAfterMs(response.headers['retry-after']) ?? 0 };
      return response;
    },
    async withBackoff(call) {
      // A clock that is set back ends the pause.
      if (pause && now() >= pause.from && now() < pause.to) throw pause.error;
      const before = overload;
      try {
        const result = await call();
        failures = 0;
        return result;
      } catch (error) {
        if (overload !== before) {
          const requestedMs = Math.min(overload.retryAfterMs, RETRY_AFTER_MAX_MS);
          pause = { from: now(), to: now() + requestedMs + backoffMs(failures++, BACKOFF, jitter), error };
        }
        throw error;
      }
    },
  };
}
