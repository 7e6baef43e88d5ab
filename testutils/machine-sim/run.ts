// npm run chaos machine -- [--moves N] [--shard I/N] [--progress FILE]  all sequences of up to N
// npm run chaos machine -- --seeds N [--seed FIRST]                     longer, random sequences
// npm run chaos machine -- --overlaps                                   a move beside a recovery
// npm run chaos machine -- --steps snapshot,wait,clone [--trace]        one sequence
//
// --plain applies the rules of a node without --sole-writer. A run with the same --progress
// resumes, and repeats the sequences that have failed.
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { enumerate } from './enumerate.ts';
import { overlaps, PAIRINGS } from './overlap.ts';
import { ALL_MOVES, randomSteps, simulateChoices, type Outcome, type Step } from './simulate.ts';

const text = { type: 'string' } as const;
const flag = { type: 'boolean' } as const;
const { values } = parseArgs({
  options: {
    moves: text,
    shard: text,
    progress: text,
    seed: text,
    seeds: text,
    steps: text,
    trace: flag,
    plain: flag,
    overlaps: flag,
  },
});
const count = z.coerce.number().int().nonnegative();
const step = z.union([z.enum(ALL_MOVES), z.templateLiteral([z.enum(ALL_MOVES), '@', z.int()])]);
const print = (line: string): void => void process.stdout.write(`${line}\n`);

const { progress } = values;
const lines = progress && existsSync(progress) ? readFileSync(progress, 'utf8').split('\n').slice(0, -1) : [];
const passed = new Map(lines.map((line) => JSON.parse(line) as [string, Outcome]));
const outcomes: Outcome[] = [];

async function run(steps: readonly Step[]): Promise<Outcome> {
  const key = steps.join();
  const options = { isSoleWriter: !values.plain, trace: values.trace ? print : undefined };
  const outcome = passed.get(key) ?? (await simulateChoices(steps, options));
  outcomes.push(outcome);
  if (outcome.violation !== undefined) print(`--steps ${key}: ${outcome.violation}`);
  else if (progress && !passed.has(key)) appendFileSync(progress, `${JSON.stringify([key, outcome])}\n`);
  return outcome;
}

async function runOverlaps(): Promise<void> {
  for (const pairing of PAIRINGS) {
    const name = `move: ${pairing.move}, recovery: ${pairing.recovery}, paused: ${pairing.paused}`;
    const found = await Array.fromAsync(overlaps(pairing, { trace: values.trace ? print : undefined }));
    for (const [request, { violation }] of found.entries())
      if (violation !== undefined) print(`${name}, at request ${request}: ${violation}`);
    print(
      `${name}: the move won ${found.filter(({ winner }) => winner === 'move').length} of ${found.length}`,
    );
    outcomes.push(...found);
  }
}

if (values.overlaps) await runOverlaps();
else if (values.steps !== undefined) await run(z.array(step).parse(values.steps.split(',')));
else if ((values.seeds ?? values.seed) === undefined) {
  const [index, shards] = z
    .tuple([count, count])
    .refine(([one, all]) => one >= 1 && one <= all, '--shard counts from 1, as in 1/4')
    .parse((values.shard ?? '1/1').split('/'));
  const length = count.parse(values.moves ?? 4);
  const total = await enumerate({ length, shard: { index: index - 1, count: shards }, run });
  print(`${total} sequences of up to ${length} moves; each that no shard runs equals a shorter one`);
} else {
  const first = count.parse(values.seed ?? 0);
  for (let seed = first; seed < first + count.parse(values.seeds ?? 1); seed++) await run(randomSteps(seed));
}

const failures = outcomes.filter(({ violation }) => violation !== undefined).length;
const { user, system } = process.cpuUsage();
print(
  `${outcomes.length - failures} of ${outcomes.length} runs passed, in ${Math.round((user + system) / 1e6)} s of CPU time`,
);
print(`${outcomes.filter(({ hasChosen }) => hasChosen).length} had two histories, and ran with each choice`);
for (const limit of new Set(outcomes.flatMap(({ limits }) => limits)))
  print(`the limit ${limit} excused ${outcomes.filter(({ limits }) => limits.includes(limit)).length}`);
if (failures > 0) process.exitCode = 1;
