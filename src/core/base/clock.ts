// Monotonic time and timers, injected so that tests and the simulator can use virtual time.
// Wall-clock time is provided separately.
import { startTimer } from './sleep.ts';

export interface Clock {
  /** Milliseconds since an arbitrary start. The value never goes backwards. */
  readonly now: () => number;
  /** Calls `run` once, after `ms`. Returns a function that cancels the call. */
  readonly after: (ms: number, run: () => void) => () => void;
  /** Calls back once, after the event loop has handled pending I/O. */
  readonly soon: (run: () => void) => void;
}

/** Lets other work use the thread. A loop whose length has no limit awaits it in each round. */
export type Pause = () => Promise<void>;

export const nodeClock: Clock = {
  now: () => performance.now(),
  after: startTimer,
  soon: (run) => void setImmediate(run),
};

/** Returns a signal that aborts after `ms`. */
export function timeoutSignal(ms: number): AbortSignal {
  return createTimeout(ms, undefined).signal;
}

/**
 * Runs `work` with a signal that aborts after `ms` or when `signal` does. Removes the timer and
 * listener afterwards.
 */
export async function withTimeout<Result>(
  ms: number,
  signal: AbortSignal | undefined,
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const { signal: timeout, end } = createTimeout(ms, signal);
  try {
    return await work(timeout);
  } finally {
    end();
  }
}

/**
 * Runs `work` with a signal that aborts when any of `signals` does. Unlike `AbortSignal.any`,
 * this leaves nothing on a long-lived signal even if `work` leaves a listener, and it is faster.
 */
export async function withAnySignal<Result>(
  signals: readonly (AbortSignal | undefined)[],
  work: (signal: AbortSignal) => Promise<Result>,
): Promise<Result> {
  const controller = new AbortController();
  const abort = (): void => controller.abort(signals.find((signal) => signal?.aborted)?.reason);
  for (const signal of signals) signal?.addEventListener('abort', abort);
  if (signals.some((signal) => signal?.aborted)) abort();
  try {
    return await work(controller.signal);
  } finally {
    for (const signal of signals) signal?.removeEventListener('abort', abort);
  }
}

/** Waits up to `ms` for `work`, without cancelling it. Undefined if it takes longer. */
export async function waitAtMost<Result>(ms: number, work: Promise<Result>): Promise<Result | undefined> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  const timeout = new Promise<undefined>((resolve) => (timer = setTimeout(() => resolve(undefined), ms)));
  try {
    return await Promise.race([work, timeout]);
  } finally {
    clearTimeout(timer);
  }
}

/**
 * Creates a signal that aborts after `ms` or when `signal` does. Unlike with
 * `AbortSignal.timeout`, the caller can `end` the timer as soon as its work is done.
 */
function createTimeout(
  ms: number,
  signal: AbortSignal | undefined,
): { readonly signal: AbortSignal; readonly end: () => void } {
  const controller = new AbortController();
  const end = (): void => {
    clearTimeout(timer);
    signal?.removeEventListener('abort', abort);
  };
  const abort = (): void => {
    end();
    controller.abort(
      signal?.aborted ? signal.reason : new DOMException('The operation timed out', 'TimeoutError'),
    );
  };
  const timer = setTimeout(abort, ms);
  timer.unref();
  signal?.addEventListener('abort', abort);
  if (signal?.aborted) abort();
  return { signal: controller.signal, end };
}
