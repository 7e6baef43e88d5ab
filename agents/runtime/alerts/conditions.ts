// Tracks ongoing failures. A condition fires one alert after persisting for a given time, and a new
// one if it recurs after resolving. Proven tampering is not a condition, because it never resolves.
import { type AlertInput, type AlertKind } from './alerts.ts';

/** An older unverified snapshot is an outage: a slow log could postpone its check forever. */
export const BACKLOG_MS = 300_000;

export interface ConditionsOptions {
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

export function watchConditions({ raise, clear, now }: ConditionsOptions): Conditions {
  const active = new Map<string, { readonly since: number; lastMessage: string | undefined }>();
  return {
    set: (kind: AlertKind, subject: string, failure?: Failure, afterMs = 0) => {
      const key = `${kind} ${subject}`;
      const condition = active.get(key) ?? { since: now(), lastMessage: undefined };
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
  };
}
