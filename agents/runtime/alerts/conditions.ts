// Tracks ongoing failures. A condition fires one alert after persisting for a given time, and a new
// one if it recurs after resolving. Proven tampering is not a condition, because it never resolves.
import { type AlertInput, type AlertKind } from './alerts.ts';

/** An older unverified snapshot is an outage: a slow log could postpone its check forever. */
export const BACKLOG_MS = 300_000;

/** How much of its delay each failing condition has waited, in milliseconds. */
export type Waited = Readonly<Record<string, number>>;

export interface ConditionsOptions {
  /** From the previous run. A condition that still fails continues its delay from there. */
  readonly waited?: Waited;
  readonly raise: (input: AlertInput) => void;
  readonly clear: (kind: AlertKind, subject: string) => void;
  readonly now: () => number;
}

export type Failure = Omit<AlertInput, 'kind' | 'subject'>;

export interface Conditions {
  /**
   * Sets a condition, or clears it if no failure is passed. It fires after `afterMs`, and the
   * message includes its duration.
   */
  readonly set: (kind: AlertKind, subject: string, failure?: Failure, afterMs?: number) => void;
  /** The messages of all firing conditions. */
  readonly open: () => string[];
  /** What the next run must know. The time between two runs does not count. */
  readonly waited: () => Waited;
}

/** Anyone can flood gossip, so the alert for dropped snapshots ends by itself. */
const DROPPED_MS = 60_000;

/** Reports snapshots that were dropped unchecked. `watch` must be called regularly. */
export function trackDrops(conditions: Pick<Conditions, 'set'>, now: () => number) {
  let total = 0;
  let droppedAt = -Infinity;

  function watch(): void {
    const message = `${total} signed snapshots were dropped unchecked: the log proves them too slowly, or they cannot be saved`;
    conditions.set('outage', 'verification', now() - droppedAt < DROPPED_MS ? { message } : undefined);
  }

  function add(count: number): void {
    total += count;
    droppedAt = now();
    watch();
  }

  return { add, watch, total: () => total };
}

interface Condition {
  readonly since: number;
  readonly afterMs: number;
  lastMessage?: string;
}

export function watchConditions({ raise, clear, now, waited = {} }: ConditionsOptions): Conditions {
  const active = new Map<string, Condition>();
  /** The conditions of the previous run that this one has not checked yet. */
  const inherited = new Map(Object.entries(waited));
  const startedAt = now();
  return {
    set: (kind: AlertKind, subject: string, failure?: Failure, afterMs = 0) => {
      const key = `${kind} ${subject}`;
      const condition = active.get(key) ?? { since: now() - (inherited.get(key) ?? 0), afterMs };
      inherited.delete(key);
      if (failure === undefined) {
        active.delete(key);
        if (condition.lastMessage !== undefined) clear(kind, subject);
        return;
      }
      active.set(key, condition);
      const lastedMs = now() - condition.since;
      if (lastedMs < afterMs) return;
      const message =
        afterMs > 0 ? `for ${Math.round(lastedMs / 1000)} s: ${failure.message}` : failure.message;
      condition.lastMessage = message;
      raise({ kind, subject, ...failure, message });
    },
    open: () => [...active.values()].flatMap(({ lastMessage }) => lastMessage ?? []),
    waited() {
      // By now, their subjects are no longer watched.
      if (now() - startedAt > BACKLOG_MS) inherited.clear();
      const all = new Map(inherited);
      for (const [key, { since, afterMs }] of active)
        if (afterMs > 0) all.set(key, Math.min(Math.round(now() - since), afterMs));
      return Object.fromEntries(all);
    },
  };
}
