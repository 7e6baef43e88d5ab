// `npm run bench search -- [--parts A,B] [--events N] [--dir DIRECTORY]`, with the further options
// of search-settings.ts. The parts:
//
//   size      the bytes of columns per CloudTrail event
//   presets   each question without rules, and with a preset that is set before or after the events
//   fairness  one tenant's page beside four heavy queries of another
//   steady    searches and the backlog of columns, beside appends at a tenth of the bulk rate
//   cpu       CPU per event, with its columns, against --baseline
//   single    single appends without searches, against --baseline
//   writers   the top ten beside 32 single writers, against --baseline
//   bulk      bulk appends without searches, against --baseline
//   import    the top ten while that import goes on, its rate, and searches until its files settle
//   victoria  beside VictoriaLogs: each question warm and after a restart, import rate and disk
//   recent    the last hour of a log, and of one four times as long
//   text      lines of free text
//   erasure   the bytes that an erasure reads, against one complete search and --baseline
//   tools     complete and quick searches beside grep, jq and VictoriaLogs
//   complete  the rate, CPU and memory of complete searches, against --baseline
import { withProcesses } from '../e2e/harness/processes.ts';
import { describeMachine, elapsed } from './machine.ts';
import { compareCompleteSearches } from './search-complete.ts';
import { measureFairness, measureSteady } from './search-contention.ts';
import { compareErasures } from './search-erasure.ts';
import { comparePresets, measureSize, measureText } from './search-idle.ts';
import { compareRecent } from './search-recent.ts';
import { PART_NAMES, settings } from './search-settings.ts';
import { compareTools } from './search-tools.ts';
import { compareVictoria } from './search-victoria.ts';
import {
  compareBesideWriters,
  compareBulks,
  compareCpu,
  compareImports,
  compareSingles,
} from './search-writes.ts';

const PARTS = {
  size: measureSize,
  presets: comparePresets,
  fairness: measureFairness,
  steady: measureSteady,
  cpu: compareCpu,
  single: compareSingles,
  writers: compareBesideWriters,
  bulk: compareBulks,
  import: compareImports,
  victoria: compareVictoria,
  recent: compareRecent,
  text: measureText,
  erasure: compareErasures,
  tools: compareTools,
  complete: compareCompleteSearches,
};

console.log(describeMachine());
await withProcesses(async (processes, directory) => {
  for (const name of PART_NAMES.filter((part) => settings.parts.includes(part))) {
    console.log(`\n${name}`);
    const ms = await elapsed(() => PARTS[name](processes, directory));
    console.log(`${name} took ${Math.round(ms / 1_000)} s`);
  }
});
