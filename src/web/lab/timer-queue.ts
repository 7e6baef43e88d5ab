// Builds a clock with any number of timers from a source that supports one at a time.
import type { Clock } from '../../base/clock.ts';

interface Timer {
  readonly time: number;
  /** Undefined after it was cancelled. */
  run: (() => void) | undefined;
}

export function createTimerQueue(source: Pick<Clock, 'now' | 'after'>): Clock {
  const { now } = source;
  /** Ordered by deadline, then by insertion. */
  const timers: Timer[] = [];
  let cancel: (() => void) | undefined;

  const countUntil = (end: number): number => timers.findLastIndex(({ time }) => time <= end) + 1;

  function schedule(): void {
    cancel?.();
    const [next] = timers;
    cancel = next && source.after(Math.max(0, next.time - now()), fire);
  }

  function fire(): void {
    for (const { run } of timers.splice(0, countUntil(now()))) run?.();
    schedule();
  }

  function after(ms: number, run: () => void): () => void {
    const timer: Timer = { time: now() + Math.max(0, ms), run };
    const at = countUntil(timer.time);
    timers.splice(at, 0, timer);
    if (at === 0) schedule();
    return () => {
      timer.run = undefined;
      const place = timers.indexOf(timer);
      if (place >= 0) timers.splice(place, 1);
    };
  }

  return { now, after, soon: (run) => void after(0, run) };
}
