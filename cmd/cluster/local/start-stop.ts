// Starts and stops all processes of a local cluster in dependency order.
import { QedError } from '../../../src/core/base/errors.ts';
import { applyDelay, forgetDelay } from './delay.ts';
import { startEtcd } from './etcd.ts';
import { startProxy } from './etcd-proxy.ts';
import {
  isEtcd,
  logPath,
  markBootstrapped,
  processGroupsOf,
  type Cluster,
  type ClusterNode,
  type Runner,
} from './layout.ts';
import { inspectProcess, startNode, stopNode, type StopResult } from './processes.ts';
import { fetchStatus, until, untilSettled, type LeaderInfo } from './node-status.ts';

const SETTLED_MS = 60_000;
/** Includes the catch-up. */
const READY_MS = 120_000;

/** Resolves once the cluster has formed. Stops all nodes if one fails to start. */
export async function startAll(cluster: Cluster): Promise<LeaderInfo> {
  forgetDelay(cluster);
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

/**
 * Starts a node or an etcd member of a cluster that has formed, with the current delay. Waits until
 * a node is ready, unless too few others run for that.
 */
export async function startRunner(cluster: Cluster, runner: Runner): Promise<'started' | 'no quorum'> {
  if (isEtcd(runner)) {
    await startProxy(cluster);
    await startEtcd(cluster, runner);
    return 'started';
  }
  await startNode(cluster, runner);
  const isReady = await untilReady(cluster, runner);
  await applyDelay(cluster, runner);
  return isReady ? 'started' : 'no quorum';
}

function untilReady(cluster: Cluster, node: ClusterNode): Promise<boolean> {
  const isRunning = (runner: Runner): boolean => inspectProcess(cluster, runner).state === 'running';
  const lacksMajority = (group: readonly Runner[]): boolean =>
    group.length > 0 && 2 * group.filter(isRunning).length <= group.length;
  const what = `${node.nodeId} to be ready; see qed cluster status`;
  return until({ what, limitMs: READY_MS, everyMs: 50 }, async () => {
    const { isReady, process } = await fetchStatus(cluster, node);
    if (isReady) return true;
    if (process === 'stopped')
      throw new QedError('unreachable', `${node.nodeId} exited`, { hint: `See ${logPath(cluster, node)}.` });
    return [cluster.nodes, cluster.etcd].some(lacksMajority) ? false : undefined;
  });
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
