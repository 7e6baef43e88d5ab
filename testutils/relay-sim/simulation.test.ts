// The relay is exactly once across delays, changed API keys, lost leases, database failovers,
// leader changes and a recovery.
import { actionsIn } from '../../src/delivery/relay/delivery.suite.ts';
import { seededRandom, testSeed } from '../fixtures/random.ts';
import { seedList } from '../fixtures/seeds.ts';
import { withTestCluster } from '../fixtures/servers.ts';
import { SimulatedLog } from './simulated-log.ts';
import { Simulation } from './simulation.ts';

const ROUNDS = 15;

it.each(seedList(1, testSeed()))(
  'logs each committed row once, seed %i',
  (seed) =>
    withTestCluster(async (cluster) => {
      const log = new SimulatedLog(cluster);
      const simulation = new Simulation(log, seededRandom(seed));
      await log.start();
      await simulation.run(ROUNDS);
      await log.archive();
      await simulation.run(ROUNDS);
      await log.recover();
      await simulation.run(ROUNDS);
      await simulation.finish();
      for (const [tenant, actions] of simulation.committed)
        expect(await actionsIn(log.client(), tenant)).toEqual(actions.toSorted());
    }),
  240_000,
);
