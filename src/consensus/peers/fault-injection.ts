// Network fault injection for tests. Messages are dropped or delayed in process, so no system
// privileges are needed.

export interface Fault {
  /** Messages and requests to the peer are dropped. */
  readonly cutTo?: boolean;
  /** Messages and requests from the peer are dropped. */
  readonly cutFrom?: boolean;
  /** Messages and requests to the peer are delayed by this time. */
  readonly delayMs?: number;
  /** Messages and requests from the peer are delayed by this time. */
  readonly delayFromMs?: number;
  /** Each delayed message gets a random extra delay of up to this time. Messages stay in order. */
  readonly jitterMs?: number;
}

/** What happens to a single message. */
export interface FaultEffect {
  readonly isCut: boolean;
  readonly delayMs: number;
}

export interface Faults {
  /** Replaces the earlier fault of this peer. */
  readonly set: (id: number, fault: Fault) => void;
  /** Samples the fault effect. Call once per message. */
  readonly to: (id: number) => FaultEffect;
  readonly from: (id: number) => FaultEffect;
}

/** `random` returns numbers from 0 to 1. */
export function createFaults(random: () => number): Faults {
  const faults = new Map<number, Fault>();
  const effect = (isCut = false, delayMs = 0, jitterMs = 0): FaultEffect => ({
    isCut,
    delayMs: delayMs > 0 ? delayMs + jitterMs * random() : 0,
  });
  return {
    set: (id, fault) => void faults.set(id, fault),
    to(id) {
      const { cutTo, delayMs, jitterMs } = faults.get(id) ?? {};
      return effect(cutTo, delayMs, jitterMs);
    },
    from(id) {
      const { cutFrom, delayFromMs, jitterMs } = faults.get(id) ?? {};
      return effect(cutFrom, delayFromMs, jitterMs);
    },
  };
}

/** Messages in one direction. They stay in order, even when the delay changes. */
export interface DelayQueue {
  /** Runs `work` in order after the delay, if any. Drops it if the link is cut. */
  readonly pass: (effect: FaultEffect, work: () => void) => void;
  readonly close: () => void;
}

export function createDelayQueue(now: () => number): DelayQueue {
  const timers = new Set<NodeJS.Timeout>();
  const waiting: (() => void)[] = [];
  let lastDue = 0;
  return {
    pass({ isCut, delayMs }, work) {
      if (isCut) return;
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
    close() {
      for (const timer of timers) clearTimeout(timer);
      timers.clear();
      waiting.length = 0;
    },
  };
}
