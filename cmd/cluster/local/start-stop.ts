// Starts and stops all processes of a local cluster in dependency order.
import { startEtcd } from './etcd.ts';
import { startProxy } from './etcd-proxy.ts';
import { isEtcd, markBootstrapped, processGroupsOf, type Cluster, type Runner } from './layout.ts';
import { startNode, stopNode, type StopResult } from './processes.ts';
import { untilSettled, type LeaderInfo } from './node-status.ts';

const SETTLED_MS = 60_000;

/** Resolves once the cluster has formed. Stops all nodes if one fails to start. */
export async function startAll(cluster: Cluster): Promise<LeaderInfo> {
  try {
    await startProxy(cluster);
    await Promise.all(cluster.etcd.map((member) => startEtcd(cluster, member)));
    if (cluster.isFounded) await Promise.all(cluster.nodes.map((node) => startNode(cluster, node)));
    else await bootstrap(cluster);
  } catch (error) {
    await stopAll(cluster);
    throw error;
  }
  return untilSettled(cluster, SETTLED_MS);
}

/** Starts a node or an etcd member of a cluster that has formed. */
export async function startRunner(cluster: Cluster, runner: Runner): Promise<void> {
  if (!isEtcd(runner)) return startNode(cluster, runner);
  await startProxy(cluster);
  await startEtcd(cluster, runner);
}

/** Stops the nodes first, so that they can finish in-flight requests. */
export async function stopAll(cluster: Cluster, stopMs?: number) {
  const endings: { readonly nodeId: string; readonly ending: StopResult }[] = [];
  for (const runners of processGroupsOf(cluster)) {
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
