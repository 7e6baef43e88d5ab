// Explores small Raft scenarios exhaustively. See README.md.
// `npm run chaos explore -- [SCENARIO...] [--small] [--trace] [--seconds 600] [--states 20000000]`
import { parseArgs } from 'node:util';
import { describeBounds } from './bounds.ts';
import { describeEnding, judge } from './judge.ts';
import { SCENARIOS } from './scenarios.ts';
import type { Result } from './search.ts';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    small: { type: 'boolean', default: false },
    trace: { type: 'boolean', default: false },
    seconds: { type: 'string', default: '600' },
    states: { type: 'string', default: '20000000' },
  },
});
const limits = { seconds: Number(values.seconds), states: Number(values.states) };
const names = SCENARIOS.map(({ name }) => name);
if (!positionals.every((name) => names.includes(name)) || !Object.values(limits).every(isCount)) {
  console.error(`The scenarios are ${names.join(', ')}. --seconds and --states take a positive integer.`);
  process.exit(2);
}

function isCount(value: number): boolean {
  return Number.isSafeInteger(value) && value > 0;
}

function figuresOf({ states, transitions, seconds }: Result): string {
  return `${states} states, ${transitions} transitions, ${seconds.toFixed(1)} s`;
}

for (const scenario of SCENARIOS) {
  if (positionals.length > 0 && !positionals.includes(scenario.name)) continue;
  const bounds = values.small ? scenario.small : scenario.full;
  console.log(`${scenario.name}\n  bounds: ${describeBounds(bounds)}`);
  const { real, faulty, problems } = judge(scenario, bounds, limits);
  console.log(`  core:   ${figuresOf(real)}: ${describeEnding(real.ending, false)}`);
  for (const goal of Object.keys(scenario.goals))
    console.log(`  goal:   ${real.missedGoals.includes(goal) ? 'NOT reached' : 'reached'}: ${goal}`);
  console.log(
    `  mutant: ${figuresOf(faulty)}: ${scenario.mutant.name} ${describeEnding(faulty.ending, values.trace)}`,
  );
  for (const problem of problems) console.log(`  FAILED: ${problem}`);
  if (problems.length > 0) process.exitCode = 1;
}
