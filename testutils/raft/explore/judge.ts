// Runs a scenario with the real core and with its mutant, and says what is wrong with the results.
import { step } from '../../../src/server/consensus/raft/step.ts';
import type { Bounds } from './bounds.ts';
import type { Scenario } from './scenarios.ts';
import { explore, type Ending, type Limits, type Result } from './search.ts';

export interface Verdict {
  readonly real: Result;
  readonly faulty: Result;
  /** Empty if the real core is safe within the bounds, and the goals and the mutant are found. */
  readonly problems: readonly string[];
}

export function judge(scenario: Scenario, bounds: Bounds, limits: Limits): Verdict {
  const { mutant } = scenario;
  const real = explore(scenario, bounds, step, limits);
  const faulty = explore(scenario, bounds, mutant.step, limits);
  const problems = real.missedGoals.map((goal) => `a goal is not reached: ${goal}`);
  if (real.ending.kind !== 'exhausted')
    problems.unshift(`the real core: ${describeEnding(real.ending, true)}`);
  if (faulty.ending.kind !== 'violated' || faulty.ending.property !== mutant.violates)
    problems.push(`${mutant.name} must violate ${mutant.violates}: ${describeEnding(faulty.ending, true)}`);
  return { real, faulty, problems };
}

export function describeEnding(ending: Ending, withTrace: boolean): string {
  if (ending.kind === 'exhausted') return 'exhaustive, no violation';
  if (ending.kind === 'cut short') return `NOT exhaustive, cut short by the limit of ${ending.limit}`;
  return [`violates ${ending.property}: ${ending.detail}`, ...(withTrace ? ending.trace : [])].join('\n');
}
