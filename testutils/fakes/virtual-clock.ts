// A deterministic virtual clock. All pending microtasks run before each step.
import { type Clock } from '../../src/core/base/clock.ts';

export interface VirtualClock extends Clock {
  /** Advances time until the condition holds or no timers remain. */
  readonly run: (until?: () => boolean) => Promise<void>;
}

interface Step {
  readonly time: number;
  readonly run: () => void;
}

export function virtualClock(): VirtualClock {
  /** Ordered by time, then by insertion. */
  const steps: Step[] = [];
  let now = 0;

  function add(ms: number, run: () => void): Step {
    const step = { time: now + Math.max(0, ms), run };
    const at = steps.findLastIndex(({ time }) => time <= step.time);
    steps.splice(at + 1, 0, step);
    return step;
  }

  return {
    now: () => now,
    after(ms, run) {
      const step = add(ms, run);
      return () => {
        const at = steps.indexOf(step);
        if (at >= 0) steps.splice(at, 1);
      };
    },
    soon: (run) => void add(0, run),
    async run(until = () => false) {
      await Promise.resolve();
      for (;;) {
        // nextTick fires only after the microtask queue is drained.
        await new Promise<void>((resolve) => process.nextTick(resolve));
        const next = until() ? undefined : steps.shift();
        if (next === undefined) return;
        now = next.time;
        next.run();
      }
    },
  };
}
