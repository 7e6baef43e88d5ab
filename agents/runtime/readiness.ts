// An agent is ready only while each of its checks has recently succeeded. Roles report successes,
// not failures, so a loop that hangs, throws or never starts cannot leave the agent ready.
//
// Nothing is persisted: after a restart, every check must succeed again.
import { type Checkpoint } from '../../src/core/crypto/checkpoint.ts';
import { isSameTree, signedSize, verifiedAt, type HeadState } from '../../src/core/verify/tracker.ts';
import { BACKLOG_MS, type Conditions } from './alerts/conditions.ts';

/** Time by which a poll may be late. Slow responses can delay it without any request failing. */
export const POLL_OVERDUE_MS = 60_000;

export interface Check {
  /** Records a success that is `ageMs` old. */
  readonly pass: (ageMs?: number) => void;
  /**
   * For work that follows a growing log, and so may never be complete. Succeeds once `done` reaches
   * an earlier `total`, as of the time of that total. Returns true on success.
   */
  readonly progress: (done: number, total: number) => boolean;
}

export interface UnmetCheck {
  readonly check: string;
  readonly state: 'missing' | 'overdue';
  readonly passedSecondsAgo: number | null;
}

export interface Readiness {
  /** A role must declare all its checks before it reports the first success. */
  readonly declare: (name: string, maxAgeMs: number) => Check;
  readonly unmet: () => readonly UnmetCheck[];
}

export function trackReadiness(now: () => number): Readiness {
  const checks: { readonly name: string; readonly maxAgeMs: number; passedAt: number }[] = [];

  function declare(name: string, maxAgeMs: number): Check {
    const check = { name, maxAgeMs, passedAt: -Infinity };
    checks.push(check);
    let goal: { readonly total: number; readonly at: number } | undefined;
    return {
      pass(ageMs = 0) {
        check.passedAt = Math.max(check.passedAt, now() - Math.max(0, ageMs));
      },
      progress(done, total) {
        const current = { total, at: now() };
        goal ??= current;
        if (done < goal.total) return false;
        check.passedAt = Math.max(check.passedAt, done >= total ? current.at : goal.at);
        goal = current;
        return true;
      },
    };
  }

  function unmet(): readonly UnmetCheck[] {
    if (checks.length === 0) return [missing('startup')];
    return checks.flatMap(({ name, maxAgeMs, passedAt }): readonly UnmetCheck[] => {
      if (passedAt === -Infinity) return [missing(name)];
      const ageMs = now() - passedAt;
      if (ageMs <= maxAgeMs) return [];
      return [{ check: name, state: 'overdue', passedSecondsAgo: Math.round(ageMs / 1000) }];
    });
  }

  return { declare, unmet };
}

/**
 * Returns a function that takes the tracker's saved state and the heads that nodes just served. A
 * state without any head may be passed only if a node has just reported an empty log.
 */
export function declareHeadChecks({ declare }: Readiness, maxAgeMs: number, now: () => number) {
  const log = declare('log', maxAgeMs);
  const proofs = declare('proofs', maxAgeMs);
  const startedAt = now();
  return (state: HeadState<Checkpoint>, served: readonly Checkpoint[]): void => {
    const sizes = served
      .filter((head) => isSameTree(head, verifiedAt(state, head.size)))
      .map(({ size }) => size);
    if (sizes.length > 0 || signedSize(state) === 0) log.progress(Math.max(0, ...sizes), signedSize(state));
    const [oldest] = state.pending;
    if (!oldest) proofs.pass();
    // The age of a head that an earlier run left is unknown.
    else if (oldest.since > startedAt) proofs.pass(now() - oldest.since);
  };
}

/** Alerts on unmet checks, whatever their cause. Must be called regularly, on its own timer. */
export function reportUnmet(unmet: readonly UnmetCheck[], conditions: Pick<Conditions, 'set'>): void {
  for (const [state, afterMs] of [
    ['overdue', 0],
    ['missing', BACKLOG_MS],
  ] as const) {
    const names = unmet.filter((one) => one.state === state).map(({ check }) => check);
    const message = `checks are ${state}: ${names.join(', ')}; see qed agent status`;
    conditions.set('outage', `${state} checks`, names.length > 0 ? { message } : undefined, afterMs);
  }
}

function missing(check: string): UnmetCheck {
  return { check, state: 'missing', passedSecondsAgo: null };
}
