// qed cluster status: shows node status and round-trip times.
import { print, type Command } from '../cli/command.ts';
import { EXIT_REJECTED } from '../cli/exit-codes.ts';
import { etcdViews } from './local/etcd.ts';
import { sharedOptions } from './flags.ts';
import { openCluster, type Cluster } from './local/layout.ts';
import { describeEtcd, describeStatus } from './print-status.ts';
import { fetchStatuses, type NodeStatus } from './local/node-status.ts';

export const status: Command<typeof sharedOptions> = {
  command: 'status',
  describe: 'Show node status',
  options: sharedOptions,
  examples: [['$0 cluster status --json', 'for scripts; exit code 1 when a node is not ready']],
  async run({ dir, json }, context) {
    const cluster = openCluster(dir);
    const [views, etcd] = await Promise.all([fetchStatuses(cluster), etcdViews(cluster)]);
    const response = { ...jsonOf(cluster, views), ...(etcd.length > 0 ? { etcd } : {}) };
    const tables = [describeStatus(views), ...describeEtcd(etcd)];
    print(context, json, response, tables.join('\n\n'));
    if (views.some(({ isReady }) => !isReady)) context.exit(EXIT_REJECTED);
  },
};

function jsonOf({ origin }: Cluster, views: readonly NodeStatus[]) {
  const nodes = views.map(({ roundTrips, ...view }) => ({
    ...view,
    roundTripsMs: Object.fromEntries(roundTrips),
  }));
  return { origin, nodes };
}
