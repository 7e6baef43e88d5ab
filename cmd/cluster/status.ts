// qed cluster status: shows node status and round-trip times.
import { setTimeout as pause } from 'node:timers/promises';
import { print, type Command } from '../cli/command.ts';
import { EXIT_REJECTED } from '../cli/exit-codes.ts';
import { etcdViews } from './local/etcd.ts';
import { interruption, sharedOptions } from './flags.ts';
import { openCluster, type Cluster } from './local/layout.ts';
import { describeEtcd, describeStatus, painter } from './print-status.ts';
import { fetchStatuses, type NodeStatus } from './local/node-status.ts';

const WATCH_MS = 1_000;
const CLEAR = '\u001b[2J\u001b[H';

const statusOptions = {
  ...sharedOptions,
  watch: {
    alias: 'w',
    type: 'boolean',
    default: false,
    describe: 'Refresh every second until interrupted',
  },
} as const;

export const status: Command<typeof statusOptions> = {
  command: 'status',
  describe: 'Show node status',
  options: statusOptions,
  examples: [
    ['$0 cluster status --watch', 'monitor a drill running in another terminal'],
    ['$0 cluster status --json', 'for scripts; exit code 1 when a node is not ready'],
  ],
  async run({ dir, json, watch }, context) {
    const interrupted = interruption();
    try {
      for (;;) {
        const cluster = openCluster(dir);
        const [views, etcd] = await Promise.all([fetchStatuses(cluster), etcdViews(cluster)]);
        const isScreen = process.stdout.isTTY && !json;
        if (watch && isScreen) context.out(CLEAR);
        const response = { ...jsonOf(cluster, views), ...(etcd.length > 0 ? { etcd } : {}) };
        const tables = [describeStatus(views, painter(isScreen)), ...describeEtcd(etcd, painter(isScreen))];
        if (watch && json) context.out(JSON.stringify(response));
        else print(context, json, response, tables.join('\n\n'));
        if (!watch && views.some(({ isReady }) => !isReady)) context.exit(EXIT_REJECTED);
        if (watch) await pause(WATCH_MS);
        if (!watch || interrupted.signal.aborted) return;
      }
    } finally {
      interrupted.end();
    }
  },
};

function jsonOf({ origin }: Cluster, views: readonly NodeStatus[]) {
  const nodes = views.map(({ roundTrips, ...view }) => ({
    ...view,
    roundTripsMs: Object.fromEntries(roundTrips),
  }));
  return { origin, nodes };
}
