// The rows that use three nodes.
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { etcdMissing } from '../../e2e/harness/etcd.ts';
import { sendFor } from '../load.ts';
import { elapsed, threadSecondsOf, threadsOf } from '../machine.ts';
import { leaderOf, smallAppend, startEtcd, startQedCluster, type Qed } from '../servers.ts';
import {
  available,
  bulks,
  compareRates,
  mapSides,
  medians,
  singles,
  startBuilds,
  warmUpLoads,
  type Bench,
  type Load,
} from './runs.ts';
import { settings } from './settings.ts';

export const CLUSTER_ROWS = ['idle', 'cluster-single', 'cluster-small', 'cluster-bulk'] as const;

/** Lets the background work of earlier rows finish. */
const SETTLE_MS = 5_000;

export async function compareClusters({ processes, directory, row }: Bench): Promise<void> {
  const builds = await startBuilds((name, options) =>
    startQedCluster(processes, join(directory, name), options),
  );
  const etcd = etcdMissing ? undefined : await startEtcd(processes, join(directory, 'etcd'), 3);
  const etcdName = etcd?.name ?? 'etcd';
  const onLeaders = (loadOf: (leader: Qed) => Load) =>
    mapSides(
      builds,
      (nodes): Load =>
        async (seconds) =>
          loadOf(await leaderOf(nodes))(seconds),
    );

  // Three processes compile their code on shared cores. Few connections give many small batches,
  // which is what warms up replication.
  await warmUpLoads(onLeaders((leader) => singles(leader, 4)));

  await row('cluster-single', () => compareRates(onLeaders(singles)));
  await row('cluster-small', () =>
    compareRates({
      ...onLeaders((leader) => (seconds) => sendFor(leader, 1, seconds, smallAppend)),
      [etcdName]: etcd && ((seconds) => sendFor(etcd, 1, seconds, etcd.put)),
    }),
  );
  // Before the bulk row, which leaves compactions behind. Idle systems can be measured together.
  await row('idle', async () => {
    const { qed, baseline } = mapSides(builds, (nodes) => nodes.map((node) => node.pid()));
    const sides = mapSides({ qed, [etcdName]: etcd?.pids, baseline }, (pids) => ({
      pids,
      samples: [] as number[],
    }));
    await sleep(SETTLE_MS);
    for (let run = 0; run < settings.runs; run++)
      await Promise.all(
        available(sides).map(async ({ pids, samples }) => samples.push(await cpuPercent(pids))),
      );
    return medians(mapSides(sides, ({ samples }) => samples));
  });
  await row('cluster-bulk', () => compareRates(onLeaders(bulks)));
}

/** CPU use in percent of one core, as the mean of the members. */
async function cpuPercent(pids: readonly number[]): Promise<number> {
  const read = () =>
    new Map(pids.flatMap((pid) => threadsOf(pid).map((thread) => [thread, threadSecondsOf(pid, thread)])));
  const before = read();
  const ms = await elapsed(() => sleep(2_000 * settings.seconds));
  let used = 0;
  for (const [thread, seconds] of read()) used += seconds - (before.get(thread) ?? 0);
  return (100 * used) / (ms / 1_000) / pids.length;
}
