import { TimeBudget } from './time-budget.ts';

it('limits background work to its time share and 50 ms per slice', () => {
  let now = 0;
  const real = performance.now.bind(performance);
  performance.now = () => now;
  try {
    const budget = new TimeBudget(10);
    /** Length of the time slice after `others` ms of foreground work. */
    const turnAfter = (others: number): number => {
      now += others;
      const begin = now;
      budget.begin();
      for (now += 1; !budget.end(); now += 1);
      return now - begin;
    };
    expect([0, 90, 270, 60_000].map(turnAfter)).toEqual([1, 10, 30, 50]);
  } finally {
    performance.now = real;
  }
});
