// Periodic leader tasks. The leader triggers state comparisons, and steps down if it can no longer
// apply committed records: the followers would continue, but nothing would be published.
import { withTimeout } from '../../core/base/clock.ts';
import { type QedError } from '../../core/base/errors.ts';
import { type ClusterEngine } from '../consensus/cluster-engine.ts';
import { compareStates } from './safety/state-comparison.ts';
import { type StateMachine } from '../state/state-machine.ts';
import { repeat } from '../../core/base/sleep.ts';

export interface LeaderTasksOptions {
  readonly engine: Pick<ClusterEngine, 'submit' | 'peers' | 'members' | 'resign' | 'status'>;
  readonly state: Pick<StateMachine, 'count' | 'stateDigest' | 'compare' | 'divergence'>;
  /** True while this node cannot apply records, after a failure or during a stall. */
  readonly isStuck: () => boolean;
  readonly onDivergence: (divergence: QedError) => void;
  readonly onFailure: (error: unknown) => void;
  /** Interval between state comparisons. Skipped while the log is idle. */
  readonly compareMs?: number | undefined;
}

export interface LeaderTasks {
  /** Call on a digest mismatch. A leader then compares states on the next tick. */
  readonly requestComparison: () => void;
  readonly close: () => Promise<void>;
}

const COMPARE_MS = 10_000;
const POLL_MS = 1_000;
const TIMEOUT_MS = 20_000;

export function startLeaderTasks(options: LeaderTasksOptions): LeaderTasks {
  const { engine, state, isStuck, onDivergence, onFailure, compareMs = COMPARE_MS } = options;
  let comparedAt = performance.now();
  let comparedCount = -1;

  const isDue = (): boolean => performance.now() - comparedAt >= compareMs && state.count !== comparedCount;

  async function tick(stop: AbortSignal): Promise<void> {
    if (!engine.status().isLeader || engine.members().length < 2) return;
    if (isStuck()) await withTimeout(TIMEOUT_MS, stop, engine.resign);
    else if (isDue()) {
      comparedAt = performance.now();
      comparedCount = state.count;
      await withTimeout(TIMEOUT_MS, stop, (signal) => compareStates({ engine, state, signal }));
    }
  }

  async function run(stop: AbortSignal): Promise<void> {
    try {
      await tick(stop);
    } catch (error) {
      if (!stop.aborted && !state.divergence) onFailure(error);
    }
    if (state.divergence) onDivergence(state.divergence);
  }

  return {
    requestComparison: () => {
      comparedAt = -Infinity;
      comparedCount = -1;
    },
    close: repeat(Math.min(POLL_MS, compareMs), run),
  };
}
