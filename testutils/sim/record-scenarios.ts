// `npm run generate scenarios` records the failure scenarios that the trace viewer replays.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { recordScenario, SCENARIO_DIRECTORY, SCENARIOS } from './scenarios.ts';

mkdirSync(SCENARIO_DIRECTORY, { recursive: true });
for (const scenario of SCENARIOS) {
  const text = await recordScenario(scenario);
  writeFileSync(join(SCENARIO_DIRECTORY, scenario.file), text);
  console.log(`${scenario.file}: ${Math.round(text.length / 1000)} kB`);
}
