import { randomSeed } from '../../src/server/state/request.ts';
import { SCENARIOS, simulate } from './simulate.ts';

it('loses and resurrects no payload, with more seeds', async () => {
  for (let seed = 1; seed < 8; seed++) expect([seed, await simulate(seed)]).toEqual([seed, undefined]);
});

it.each(SCENARIOS)('loses and resurrects no payload in the scenario %s', async (scenario) => {
  for (let seed = 1; seed < 4; seed++)
    expect([seed, await simulate(seed, { scenario })]).toEqual([seed, undefined]);
});

it('repeats a run exactly, whatever the process did before', async () => {
  const traces: string[][] = [[], []];
  for (const lines of traces) {
    await simulate(0, {
      trace: (line) => lines.push(line),
      // The names of the objects depend on every random byte of the run.
      mutate: (world) => () => lines.push(...world.bucket.content.keys()),
    });
    randomSeed();
  }
  expect(traces[1]).toEqual(traces[0]);
});
