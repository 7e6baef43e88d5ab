// Retry schedule for proposals. Pure: the caller passes the time and the route, such as the current
// leader.
//
// A record is resubmitted when the route changes, and otherwise after 1, 2, 4 … seconds. With
// faster retries or several records in flight, a stalled engine would never recover: it would only
// write duplicates of timed-out records.

export interface RetryState {
  /** The route on which the engine last accepted the record, if any. */
  readonly routeId: string | undefined;
  /** Earliest retry on the same route, in monotonic milliseconds. */
  readonly sameAt: number;
  /** Earliest retry on a different route. */
  readonly otherAt: number;
  readonly pauseMs: number;
}

const REPEAT_MS = 1_000;
/** Limits duplicates while the route is flapping. */
const OTHER_MS = 500;
/** Short, because a rejected record costs the engine nothing. */
const REJECTED_MS = 50;

export const initialRetryState: RetryState = {
  routeId: undefined,
  sameAt: 0,
  otherAt: 0,
  pauseMs: REPEAT_MS,
};

/** When to submit the record, or `Infinity` without a route. */
export function dueAt(retry: RetryState, routeId: string | undefined): number {
  if (routeId === undefined) return Infinity;
  return routeId === retry.routeId ? retry.sameAt : retry.otherAt;
}

/** The state after the engine accepted the record. */
export function afterAccepted(retry: RetryState, routeId: string, now: number): RetryState {
  const pauseMs = routeId === retry.routeId ? retry.pauseMs : REPEAT_MS;
  return { routeId, sameAt: now + pauseMs, otherAt: now + OTHER_MS, pauseMs: 2 * pauseMs };
}

/** The state after the engine rejected the record. */
export function afterRejected(retry: RetryState, routeId: string, now: number): RetryState {
  const nextAt = now + REJECTED_MS;
  return routeId === retry.routeId ? { ...retry, sameAt: nextAt } : { ...retry, otherAt: nextAt };
}
