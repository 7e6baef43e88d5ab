// Kills a real server under full load (SIGKILL) and starts it again, many times. Then every
// acknowledged event must be in the log once, at the version that was returned for it, and every
// snapshot that was ever signed must be of that one log.
//
//   npm run chaos crash-server -- --rounds 20 --seed 1 --life 1500
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { verifyLoad, type Verdict } from '../../../cmd/cluster/local/verify-load.ts';
import { startLoad } from '../../../cmd/cluster/local/load.ts';
import { killNode, startNode } from '../../../cmd/cluster/local/processes.ts';
import { withCluster } from '../../e2e/harness/cluster.ts';
import { seededRandom } from '../../fixtures/random.ts';

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '20' },
    seed: { type: 'string', default: '1' },
    life: { type: 'string', default: '1500' },
  },
});
const rounds = Number(values.rounds);
const lifeMs = Number(values.life);
const random = seededRandom(Number(values.seed));

const verdict = await withCluster(1, async (cluster, server): Promise<Verdict> => {
  const load = startLoad(cluster, 32);
  try {
    for (let round = 0; round < rounds; round++) {
      await pause(lifeMs / 2 + random.below(lifeMs));
      await killNode(cluster, server);
      await startNode(cluster, server);
    }
  } finally {
    await load.stop();
  }
  return verifyLoad(cluster, load, 0);
});
console.log(JSON.stringify({ kills: rounds, ...verdict }, null, 2));
process.exitCode = verdict.problems.length === 0 ? 0 : 1;
