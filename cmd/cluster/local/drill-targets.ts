// The groups of processes whose leader a failover drill can fail: the nodes, or the etcd members.
import { etcdViews, findEtcdLeader } from './etcd.ts';
import { type Cluster, type Runner } from './layout.ts';
import { findLeader, until, untilSettled, type PollOptions } from './node-status.ts';

export interface Leader {
  readonly node: Runner;
  readonly term: number;
}

type Waiting = Omit<PollOptions, 'what'>;

export interface DrillTarget {
  /** The name of its leader in a report. */
  readonly title: string;
  /** Waits until all of the group run, have caught up and follow one leader. */
  readonly untilSettled: (cluster: Cluster, waiting: Waiting) => Promise<Leader>;
  /** The leader that the others report. Sends nothing to `failed`, which would not respond. */
  readonly findSuccessor: (cluster: Cluster, failed: Runner) => Promise<Leader | undefined>;
}

export const DRILL_TARGETS = {
  node: {
    title: 'the leader',
    untilSettled: (cluster, { limitMs, signal }) => untilSettled(cluster, limitMs, signal),
    findSuccessor: (cluster, failed) =>
      findLeader(
        cluster,
        cluster.nodes.filter((node) => node !== failed),
      ),
  },
  etcd: {
    title: "etcd's leader",
    untilSettled: untilEtcdSettled,
    // Paused and stopped members get no request.
    findSuccessor: async (cluster) => findEtcdLeader(cluster, await etcdViews(cluster)),
  },
} as const satisfies Record<string, DrillTarget>;

function untilEtcdSettled(cluster: Cluster, waiting: Waiting): Promise<Leader> {
  // Under load the followers always trail, so they need only reach the first index seen here.
  let wanted: number | undefined;
  return until(
    { what: 'all etcd members behind one leader; see qed cluster status', ...waiting },
    async () => {
      const views = await etcdViews(cluster);
      const leader = findEtcdLeader(cluster, views);
      if (!leader) return undefined;
      const index = (wanted ??= Math.max(...views.map(({ appliedIndex = 0 }) => appliedIndex)));
      const isSettled = views.every(
        ({ isHealthy, term, appliedIndex = 0 }) => isHealthy && term === leader.term && appliedIndex >= index,
      );
      return isSettled ? leader : undefined;
    },
  );
}
