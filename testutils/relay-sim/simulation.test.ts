// The relay is exactly once and in order across delays, rate limits, crashes, changed API keys,
// lost leases, database failovers and leader changes. It is also exactly once across a recovery.
import { actionsIn } from '../../src/delivery/relay/delivery.suite.ts';
import { seededRandom, testSeed } from '../fixtures/random.ts';
import { seedList } from '../fixtures/seeds.ts';
import { withTestCluster } from '../fixtures/servers.ts';
import { SimulatedLog } from './simulated-log.ts';
import { Simulation } from './simulation.ts';

const ROUNDS = 15;

it.each(
  seedList(1, testSeed()).flatMap((seed) => [
    { seed, isOrdered: true, how: 'and in order' },
    { seed, isOrdered: false, how: 'with faults right after a recovery' },
  ]),
)(
  'logs each committed row once $how, seed $seed',
  ({ seed, isOrdered }) =>
    withTestCluster(async (cluster) => {
      const log = new SimulatedLog(cluster);
      const simulation = new Simulation(log, seededRandom(seed));
      await log.start();
      await simulation.run(ROUNDS);
      await log.archive();
      await simulation.run(ROUNDS);
      await log.recover();
      // New and retried rows could overtake those that the recovery has lost.
      if (isOrdered) {
        await simulation.endRetries();
        await simulation.catchUp();
      }
      await simulation.run(ROUNDS);
      await simulation.finish();
      for (const [tenant, actions] of simulation.committed) {
        const logged = await actionsIn(log.client(), tenant);
        if (isOrdered) expect(logged).toEqual(actions);
        else expect(logged.toSorted()).toEqual(actions.toSorted());
      }
    }),
  240_000,
);
