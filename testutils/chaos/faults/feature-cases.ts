// Faults that involve membership, readiness, the gateway, the archive and the agents.
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { dataPath, urlOf, type Cluster, type ClusterNode } from '../../../cmd/cluster/local/layout.ts';
import {
  killNode,
  pauseNode,
  resumeNode,
  startNode,
  stopNode,
} from '../../../cmd/cluster/local/processes.ts';
import { seconds } from '../../../cmd/cluster/print-status.ts';
import { fetchSnapshot, until } from '../../../cmd/cluster/local/node-status.ts';
import { fieldOf, itemsOf } from '../../../src/core/base/json.ts';
import { type Role } from './agents.ts';
import { APPEND_LIMIT_MS, isReady, RECOVERY } from './liveness.ts';
import { tryRequest } from './requests.ts';
import { between, namesOf, type Round } from './context.ts';

/** A machine is lost with its disk and its node key, and an empty one takes its place. */
export async function replace({ cluster, leader, random, round }: Round): Promise<string> {
  const follower = random.pick(cluster.nodes.filter((node) => node !== leader));
  const [victim, survivor] = round % 2 === 0 ? [leader, follower] : [follower, leader];
  await killNode(cluster, victim);
  const path = dataPath(cluster, victim);
  // The directory itself may be a mount point.
  for (const name of readdirSync(path)) rmSync(join(path, name), { recursive: true });
  await until({ what: `${victim.nodeId} is removed`, ...RECOVERY }, () =>
    tryRequest(cluster, `${urlOf(survivor, 'mgmt')}/leave`, { body: { nodeId: victim.nodeId } }),
  );
  await startNode(cluster, victim);
  return `replaced ${victim.nodeId} (the leader was ${leader.nodeId})`;
}

/** Lasts until readiness fails. Most other faults end before it has to. */
export async function loseQuorum({ cluster, leader, random, round }: Round): Promise<string> {
  const survivor = round % 2 === 0 ? leader : random.pick(cluster.nodes.filter((node) => node !== leader));
  const victims =
    cluster.etcd.length > 0 ? cluster.etcd.slice(1) : cluster.nodes.filter((node) => node !== survivor);
  await Promise.all(victims.map((victim) => pauseNode(cluster, victim)));
  const start = performance.now();
  const what = `${survivor.nodeId} reports not ready without a quorum`;
  await until({ what, ...RECOVERY, limitMs: APPEND_LIMIT_MS }, async () =>
    (await isReady(cluster, survivor)) ? undefined : true,
  );
  const elapsedMs = performance.now() - start;
  await Promise.all(victims.map((victim) => resumeNode(cluster, victim)));
  return `paused ${namesOf(victims)}; ${survivor.nodeId} reported not ready after ${seconds(elapsedMs)}`;
}

/** The leader is paused first, so that the gateway crashes with a delivery in flight. */
export async function killGateway({ cluster, gateway, leader, random }: Round): Promise<string> {
  await pauseNode(cluster, leader);
  await sleep(between(random, 200, 1_000));
  await killNode(cluster, gateway);
  await Promise.all([gateway.start(), resumeNode(cluster, leader)]);
  return `killed the gateway while ${leader.nodeId}, the leader, was paused`;
}

export async function detachArchive({ cluster, archive, load, random }: Round): Promise<string> {
  const downMs = between(random, 2_000, 4_000);
  archive.setAvailable(false);
  await sleep(downMs);
  await Promise.all(cluster.nodes.map((node) => load.expectAppend(node)));
  archive.setAvailable(true);
  return `detached the archive for ${seconds(downMs)}`;
}

/**
 * The leader crashes while an agent is stopped, and returns only after the agent. So the agent
 * catches up from nodes that do not list the leader's last snapshots.
 */
export function stopAgent(role: Role): (round: Round) => Promise<string> {
  return async ({ cluster, agents, leader, load, random, round }) => {
    const start = performance.now();
    // Kills alternate with stops, because an agent rightly alerts after three crashes in a row.
    const isKilled = round % 2 === 0;
    await (isKilled ? killNode : stopNode)(cluster, agents[role]);
    await sleep(between(random, 1_000, 3_000));
    await untilPublication(cluster, leader);
    await killNode(cluster, leader);
    await load.expectAppend(cluster.nodes.find((node) => node !== leader)!);
    await sleep(between(random, 2_000, 4_000));
    await agents[role].start();
    const downMs = performance.now() - start;
    await sleep(between(random, 2_000, 4_000));
    await startNode(cluster, leader);
    return `${isKilled ? 'killed' : 'stopped'} the ${role} for ${seconds(downMs)}, and meanwhile killed ${leader.nodeId}, the leader`;
  };
}

/** Resolves just after the node has published a snapshot, before its followers fetch that. */
async function untilPublication(cluster: Cluster, node: ClusterNode): Promise<void> {
  const { version } = await fetchSnapshot(cluster, node, 'latest');
  await until({ what: `${node.nodeId} publishes a snapshot`, ...RECOVERY, everyMs: 10 }, async () => {
    const list = await tryRequest(cluster, `${urlOf(node)}/snapshots?from=${version + 1}&limit=1`);
    return itemsOf(fieldOf(list, 'snapshots')).length > 0 || undefined;
  });
}
