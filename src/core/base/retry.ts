// When to retry, and exponential backoff.

/** True if an HTTP status does not reject the request itself, so that a retry may succeed. */
export function isTransientStatus(status: number): boolean {
  return status >= 500 || status === 408 || status === 429;
}

export interface Backoff {
  readonly initialMs: number;
  readonly maxMs: number;
}

/**
 * The delay before retry number `attempt`, counted from 0. With `random`, the delay is spread over
 * its upper half so that clients do not retry in lockstep.
 */
export function backoffMs(attempt: number, { initialMs, maxMs }: Backoff, random?: () => number): number {
  // The exponent is capped because 0 × Infinity is NaN.
  const delayMs = Math.min(initialMs * 2 ** Math.min(attempt, 64), maxMs);
  return random === undefined ? delayMs : delayMs * (0.5 + random() / 2);
}
