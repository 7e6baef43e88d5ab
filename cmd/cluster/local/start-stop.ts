// Starts and stops all processes of a local cluster in dependency order.
import { startEtcd } from './etcd.ts';
import { markBootstrapped, type Cluster } from './layout.ts';
import { startNode, stopNode, type StopResult } from './processes.ts';
import { untilSettled, type LeaderInfo } from './node-status.ts';

const SETTLED_MS = 60_000;

/** Resolves once the cluster has formed. Stops all nodes if one fails to start. */
export async function startAll(cluster: Cluster): Promise<LeaderInfo> {
  try {
    await Promise.all(cluster.etcd.map((member) => startEtcd(cluster, member)));
    if (cluster.isFounded) await Promise.all(cluster.nodes.map((node) => startNode(cluster, node)));
    else await bootstrap(cluster);
  } catch (error) {
    await stopAll(cluster);
    throw error;
  }
  return untilSettled(cluster, SETTLED_MS);
}

/** Stops the nodes first, so that they can finish in-flight requests. */
export async function stopAll(cluster: Cluster, stopMs?: number) {
  const endings: { readonly nodeId: string; readonly ending: StopResult }[] = [];
  for (const runners of [cluster.nodes, [...cluster.etcd, cluster.publisher]]) {
    const stopped = runners.map(async (runner) => ({
      nodeId: runner.nodeId,
      ending: await stopNode(cluster, runner, stopMs),
    }));
    endings.push(...(await Promise.all(stopped)));
  }
  return endings;
}

/** The first node bootstraps the cluster and the others join it. */
async function bootstrap(cluster: Cluster): Promise<void> {
  const [first, ...others] = cluster.nodes;
  await startNode(cluster, first!);
  markBootstrapped(cluster);
  await Promise.all(others.map((node) => startNode({ ...cluster, isFounded: true }, node)));
}
