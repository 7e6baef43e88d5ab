// Runs a real cluster for benchmarks and chaos tests, using the `qed cluster` code.
import { createCluster, type Cluster, type ClusterNode } from '../../../cmd/cluster/local/layout.ts';
import { startAll, stopAll } from '../../../cmd/cluster/local/start-stop.ts';
import { withTempDir } from '../../fixtures/temp.ts';
import { programArgs } from './programs.ts';

/** Runs `work` with a temporary cluster. Uses the etcd engine if `etcdMembers` is positive. */
export function withCluster<Result>(
  count: number,
  work: (cluster: Cluster, leader: ClusterNode) => Promise<Result>,
  etcdMembers = 0,
  program = programArgs('qed'),
): Promise<Result> {
  return withTempDir(async (directory) => {
    const launcher = () => [process.execPath, ...program] as const;
    const cluster = await createCluster({ directory, count, launcher, etcdMembers });
    try {
      const { node: leader } = await startAll(cluster);
      return await work({ ...cluster, isFounded: true }, leader);
    } finally {
      await stopAll(cluster);
    }
  });
}
