// Long runs: `npm run chaos sim -- --seeds 20000 --from 1 --workers 2`. Prints progress and the
// full trace of every failed seed. Repeat one with `--from SEED --seeds 1`. Exits with 1 if any
// seed failed. Each seed is played in all scenarios, unless `--scenario` names some.
import { fork } from 'node:child_process';
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { failDuringCatchUp } from './catch-ups.ts';
import { joinWithLateRequests } from './joins.ts';
import { changeMembers } from './membership.ts';
import { describeFailure, runFaults, simulate, sumUp, type Outcome } from './simulate.ts';

const BATCH = 250;
const SCENARIOS = new Map([
  ['faults', runFaults],
  ['admission', changeMembers],
  ['joins', joinWithLateRequests],
  ['catch-ups', failDuringCatchUp],
]);
const NAMES = [...SCENARIOS.keys()];

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '1000' },
    from: { type: 'string', default: '1' },
    scenario: { type: 'string', default: NAMES.join() },
    workers: { type: 'string', default: String(availableParallelism()) },
  },
});
const [seeds, from, workers] = [values.seeds, values.from, values.workers].map(Number) as [
  number,
  number,
  number,
];

const scenarios = values.scenario.split(',').map((name) => {
  const scenario = SCENARIOS.get(name);
  if (!scenario) throw new Error(`--scenario is one of ${NAMES.join(', ')}`);
  return scenario;
});

/** Divides the seeds among worker processes. */
function share(): void {
  const part = Math.ceil(seeds / workers);
  for (let done = 0; done < seeds; done += part) {
    const options = {
      from: from + done,
      seeds: Math.min(part, seeds - done),
      workers: 1,
      scenario: values.scenario,
    };
    const args = Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)]);
    fork(fileURLToPath(import.meta.url), args).on('exit', (code) => {
      if (code !== 0) process.exitCode = 1;
    });
  }
}

async function play(): Promise<void> {
  let failed = 0;
  for (let done = 0; done < seeds; done += BATCH) {
    const outcomes: Outcome[] = [];
    for (let seed = from + done; seed < from + Math.min(done + BATCH, seeds); seed += 1) {
      for (const scenario of scenarios) {
        const outcome = await simulate(seed, {}, false, scenario);
        outcomes.push(outcome);
        if (outcome.failure === undefined) continue;
        failed += 1;
        process.exitCode = 1;
        console.log(await describeFailure(outcome));
      }
    }
    const sum = [...sumUp(outcomes)].map(([what, count]) => `${what} ${count}`);
    const seconds = (process.cpuUsage().user / 1e6).toFixed(1);
    const last = from + Math.min(done + BATCH, seeds) - 1;
    console.log(`seeds ${from} to ${last}, ${failed} failed, ${seconds} s of CPU; latest: ${sum.join(', ')}`);
  }
}

if (workers > 1 && seeds > 1) share();
else await play();
