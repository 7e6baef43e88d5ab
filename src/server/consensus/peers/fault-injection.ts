// Network fault injection for tests. Messages are dropped or delayed in process, so no system
// privileges are needed.

export interface Fault {
  /** Messages and requests to the peer are dropped. */
  readonly cutTo?: boolean;
  /** Messages and requests from the peer are dropped. */
  readonly cutFrom?: boolean;
  /** Messages and requests to the peer are delayed by this time. */
  readonly delayMs?: number;
}

/** Messages to one peer. They stay in order, even when the delay changes. */
export function createDelayQueue(now: () => number) {
  const timers = new Set<NodeJS.Timeout>();
  const waiting: (() => void)[] = [];
  let lastDue = 0;
  return {
    /** Runs `work` in order after the delay, if any. Drops it if the link is cut. */
    pass: ({ cutTo, delayMs = 0 }: Fault, work: () => void) => {
      if (cutTo) return;
      if (delayMs <= 0 && waiting.length === 0) {
        work();
        return;
      }
      const time = now();
      lastDue = Math.max(lastDue, time + delayMs);
      waiting.push(work);
      // Timers may fire out of order, so each one runs the oldest queued item.
      const timer = setTimeout(() => {
        timers.delete(timer);
        waiting.shift()?.();
      }, lastDue - time);
      timers.add(timer);
    },
    close: () => {
      for (const timer of timers) clearTimeout(timer);
      timers.clear();
      waiting.length = 0;
    },
  };
}
