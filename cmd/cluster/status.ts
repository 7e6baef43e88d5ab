// qed cluster status: shows the nodes and their round-trip times, and the members of etcd.
import { print, type Command } from '../cli/command.ts';
import { EXIT_REJECTED } from '../cli/exit-codes.ts';
import { etcdViews, findEtcdLeader } from './local/etcd.ts';
import { fetchProxyDelay } from './local/etcd-proxy.ts';
import { sharedOptions } from './flags.ts';
import { openCluster } from './local/layout.ts';
import { describeEtcd, describeStatus } from './print-status.ts';
import { fetchStatuses } from './local/node-status.ts';
import { inspectProcess } from './local/processes.ts';

const options = {
  ...sharedOptions,
  json: { type: 'boolean', default: false, describe: 'Print JSON' },
} as const;

export const status: Command<typeof options> = {
  command: 'status',
  describe: 'Show the status of the nodes and etcd members',
  options,
  examples: [
    ['$0 cluster status --json', 'for scripts; exit code 1 when a node or etcd member is not ready'],
  ],
  async run({ dir, json }, context) {
    const cluster = openCluster(dir);
    const [views, etcd] = await Promise.all([fetchStatuses(cluster), etcdViews(cluster)]);
    const proxy = cluster.proxy && {
      ...inspectProcess(cluster, cluster.proxy),
      delayMs: await fetchProxyDelay(cluster, cluster.proxy),
    };
    const etcdLeader = findEtcdLeader(cluster, etcd)?.node.nodeId ?? null;
    const response = { origin: cluster.origin, nodes: views, etcd, etcdLeader, proxy };
    const tables = [describeStatus(views), ...describeEtcd(etcd, proxy)];
    print(context, json, response, tables.join('\n\n'));
    if (views.some(({ isReady }) => !isReady) || etcd.some(({ isHealthy }) => !isHealthy))
      context.exit(EXIT_REJECTED);
  },
};
