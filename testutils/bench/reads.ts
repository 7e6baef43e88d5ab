// `npm run bench reads`: membership proofs on a follower, with default and with stale reads. The
// runs are paired and alternate their order. Exits with 1 if the median ratio misses the target.
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { median } from '../../cmd/cluster/print-status.ts';
import { withProcesses } from '../e2e/harness/processes.ts';
import { sendAll, sendFor } from './load.ts';
import { describeMachine } from './machine.ts';
import { leaderOf, qedPost, startEtcd, startQedCluster } from './servers.ts';

const CONNECTIONS = 64;
const EVENTS = 10_000;
const RATIO_MIN = 0.7;

const { values } = parseArgs({
  options: {
    pairs: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '3' },
    etcd: { type: 'boolean', default: false },
  },
});

console.log(describeMachine());
await withProcesses(async (processes, directory) => {
  const etcd = values.etcd ? await startEtcd(processes, join(directory, 'etcd'), 3) : undefined;
  const nodes = await startQedCluster(processes, join(directory, 'qed'), { etcdUrls: etcd?.urls });
  const leader = await leaderOf(nodes);
  const events = Array.from({ length: EVENTS }, (_, at) => `event ${at}`);
  await sendAll(leader, 1, [qedPost('/events/bulk', JSON.stringify({ events }))].values());
  const follower = nodes.find((node) => node !== leader)!;

  function measure(query: string): Promise<number> {
    const requests = events.map((event) => qedPost(`/proofs/membership${query}`, JSON.stringify({ event })));
    let sent = 0;
    return sendFor(follower, CONNECTIONS, Number(values.seconds), () => requests[sent++ % EVENTS]!);
  }

  async function measurePair(isStaleFirst: boolean) {
    const before = isStaleFirst ? await measure('?stale=true') : undefined;
    return { current: await measure(''), stale: before ?? (await measure('?stale=true')) };
  }

  // Warms up both paths.
  await measurePair(false);
  const ratios: number[] = [];
  for (let pair = 0; pair < Number(values.pairs); pair++) {
    const { current, stale } = await measurePair(pair % 2 === 0);
    ratios.push(current / stale);
    console.log(`default ${current.toFixed(0)}/s, stale ${stale.toFixed(0)}/s`);
  }
  const ratio = median(ratios);
  console.log(`median ratio ${ratio.toFixed(2)}, target at least ${RATIO_MIN}`);
  process.exitCode = ratio >= RATIO_MIN ? 0 : 1;
});
