// `npm run bench search -- [--parts A,B] [--events N] [--dir DIRECTORY]`, with the further options
// of search-settings.ts. The parts:
//
//   size      the bytes of columns per CloudTrail event
//   presets   each question without rules, and with a preset that is set before or after the events
//   fairness  one tenant's page beside four heavy queries of another
//   steady    searches and the backlog of columns, beside appends at a tenth of the bulk rate
//   appends   bulk and single appends while columns are built and searches run, against a baseline
//   text      lines of free text
//   tools     complete and quick searches beside grep, jq and VictoriaLogs
import { withProcesses } from '../e2e/harness/processes.ts';
import { describeMachine, elapsed } from './machine.ts';
import { compareAppends, measureFairness, measureSteady } from './search-contention.ts';
import { comparePresets, measureSize, measureText } from './search-idle.ts';
import { settings } from './search-settings.ts';
import { compareTools } from './search-tools.ts';

const PARTS = {
  size: measureSize,
  presets: comparePresets,
  fairness: measureFairness,
  steady: measureSteady,
  appends: compareAppends,
  text: measureText,
  tools: compareTools,
};

console.log(describeMachine());
await withProcesses(async (processes, directory) => {
  for (const name of settings.parts) {
    console.log(`\n${name}`);
    const ms = await elapsed(() => PARTS[name](processes, directory));
    console.log(`${name} took ${Math.round(ms / 1_000)} s`);
  }
});
