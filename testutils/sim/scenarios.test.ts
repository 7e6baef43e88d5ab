// The trace viewer presents these recordings as what a cluster does, so they must follow consensus.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { recordScenario, SCENARIO_DIRECTORY, SCENARIOS } from './scenarios.ts';

it.each(SCENARIOS)('$file is what `npm run generate scenarios` writes', async (scenario) => {
  const saved = readFileSync(join(SCENARIO_DIRECTORY, scenario.file), 'utf8');
  expect(saved).toBe(await recordScenario(scenario));
});
