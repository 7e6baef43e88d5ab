// npm run chaos maintenance -- [--seed N] [--seeds N] [--trace]
//   [--scenario NAME] [--mutant NAME]
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { MUTANTS } from './mutants.ts';
import { SCENARIOS, simulate } from './simulate.ts';

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string' },
    trace: { type: 'boolean' },
    scenario: { type: 'string' },
    mutant: { type: 'string' },
  },
});
const count = z.coerce.number().int().nonnegative();
const first = count.parse(values.seed ?? 0);
const seeds = count.parse(values.seeds ?? (values.seed === undefined ? 200 : 1));
const mutant = z
  .enum(Object.keys(MUTANTS) as (keyof typeof MUTANTS)[])
  .optional()
  .parse(values.mutant);
const scenario = z.enum(SCENARIOS).optional().parse(values.scenario);
const print = (line: string): void => void process.stdout.write(`${line}\n`);

let failures = 0;
for (let seed = first; seed < first + seeds; seed++) {
  const violation = await simulate(seed, {
    scenario,
    mutate: mutant && MUTANTS[mutant],
    trace: values.trace ? print : undefined,
  });
  if (violation === undefined) continue;
  failures += 1;
  print(`seed ${seed}: ${violation}`);
}
const cpuSeconds = Math.round(process.cpuUsage().user / 1e6);
print(`${seeds - failures} of ${seeds} seeds passed, in ${cpuSeconds} s of CPU time`);
if (failures > 0) process.exitCode = 1;
