// qed cluster status: shows node status and round-trip times.
import { print, type Command } from '../cli/command.ts';
import { EXIT_REJECTED } from '../cli/exit-codes.ts';
import { etcdViews } from './local/etcd.ts';
import { sharedOptions } from './flags.ts';
import { openCluster } from './local/layout.ts';
import { describeEtcd, describeStatus } from './print-status.ts';
import { fetchStatuses } from './local/node-status.ts';

const options = {
  ...sharedOptions,
  json: { type: 'boolean', default: false, describe: 'Print JSON' },
} as const;

export const status: Command<typeof options> = {
  command: 'status',
  describe: 'Show node status',
  options,
  examples: [['$0 cluster status --json', 'for scripts; exit code 1 when a node is not ready']],
  async run({ dir, json }, context) {
    const cluster = openCluster(dir);
    const [views, etcd] = await Promise.all([fetchStatuses(cluster), etcdViews(cluster)]);
    const response = { origin: cluster.origin, nodes: views, etcd };
    const tables = [describeStatus(views), ...describeEtcd(etcd)];
    print(context, json, response, tables.join('\n\n'));
    if (views.some(({ isReady }) => !isReady)) context.exit(EXIT_REJECTED);
  },
};
