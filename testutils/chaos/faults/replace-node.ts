// Replaces a node while another member is down, then makes the majority depend on that member.
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { dataPath, PARTS, urlOf, type Cluster, type ClusterNode } from '../../../cmd/cluster/local/layout.ts';
import { until } from '../../../cmd/cluster/local/node-status.ts';
import { killNode, startNode, stopNode } from '../../../cmd/cluster/local/processes.ts';
import { freePort } from '../../fixtures/temp.ts';
import { type Round } from './context.ts';
import { isReady, RECOVERY } from './liveness.ts';
import { tryRequest } from './requests.ts';

export async function replaceWhileDown({ cluster, load, round }: Round): Promise<string> {
  const nodeAt = (offset: number): ClusterNode => cluster.nodes[(round + offset) % cluster.nodes.length]!;
  const absent = nodeAt(0);
  const replaced = nodeAt(1);
  const survivor = nodeAt(2);
  const spare = { nodeId: `spare${round}`, host: replaced.host, ports: { ...replaced.ports } };
  for (const part of PARTS) spare.ports[part] = await freePort();
  // The spare runs in the network namespace of the node that it replaces.
  const extended = {
    ...cluster,
    nodes: [...cluster.nodes, spare],
    launcher: () => cluster.launcher(replaced),
  };
  try {
    await stopNode(cluster, absent);
    await startNode(extended, spare);
    await untilReady(cluster, spare);
    // Succeeds only once the spare is a voter.
    await runCommand(cluster, spare, 'transfer-leadership', spare);
    await retire(cluster, replaced, spare);
    await killNode(cluster, survivor);
    await startNode(cluster, absent);
    await untilReady(cluster, absent);
    await load.expectAppend(absent);

    await Promise.all([startNode(cluster, survivor), startNode(cluster, replaced)]);
    await Promise.all(cluster.nodes.map((node) => untilReady(cluster, node)));
    await runCommand(cluster, absent, 'transfer-leadership', absent);
    await retire(cluster, spare, absent);
  } finally {
    await stopNode(cluster, spare);
  }
  return `replaced ${replaced.nodeId} while ${absent.nodeId} was down, which then appended without ${survivor.nodeId}`;
}

function untilReady(cluster: Cluster, node: ClusterNode): Promise<unknown> {
  return until(
    { what: `${node.nodeId} is ready`, ...RECOVERY },
    async () => (await isReady(cluster, node)) || undefined,
  );
}

function runCommand(
  cluster: Cluster,
  on: ClusterNode,
  command: string,
  { nodeId }: ClusterNode,
): Promise<unknown> {
  return until({ what: `${command} succeeds for ${nodeId}`, ...RECOVERY }, () =>
    tryRequest(cluster, `${urlOf(on, 'mgmt')}/${command}`, { body: { nodeId } }),
  );
}

async function retire(cluster: Cluster, node: ClusterNode, through: ClusterNode): Promise<void> {
  await runCommand(cluster, through, 'leave', node);
  await stopNode(cluster, node);
  const path = dataPath(cluster, node);
  // The directory itself may be a mount point.
  for (const name of readdirSync(path)) rmSync(join(path, name), { recursive: true });
}
