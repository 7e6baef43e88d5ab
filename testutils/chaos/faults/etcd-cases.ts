// etcd faults: members crash, pause, or are partitioned from each other or from the nodes.
import { setTimeout as pause } from 'node:timers/promises';
import { etcdViews, startEtcd } from '../../../cmd/cluster/local/etcd.ts';
import { type Cluster, type EtcdMember } from '../../../cmd/cluster/local/layout.ts';
import { killNode, pauseNode, resumeNode } from '../../../cmd/cluster/local/processes.ts';
import { seconds } from '../../../cmd/cluster/print-status.ts';
import { until } from '../../../cmd/cluster/local/node-status.ts';
import { between, bothWays, namesOf, type Cut, type Round } from './context.ts';

export type EtcdCaseName = 'etcd-kill' | 'etcd-pause' | 'etcd-partition';

export const ETCD_CASES: Readonly<Record<EtcdCaseName, (round: Round) => Promise<string>>> = {
  'etcd-kill': kill,
  'etcd-pause': pauseSome,
  'etcd-partition': partition,
};

const LEADER_MS = 60_000;

function leaderOf(cluster: Cluster): Promise<EtcdMember> {
  return until({ what: 'etcd has a leader', limitMs: LEADER_MS }, async () => {
    const { nodeId } = (await etcdViews(cluster)).find(({ isLeader }) => isLeader) ?? {};
    return cluster.etcd.find((member) => member.nodeId === nodeId);
  });
}

/** The leader, the leader and another one, which is a majority, or all at once. */
async function victimsOf({ cluster, round, random }: Round): Promise<[EtcdMember, readonly EtcdMember[]]> {
  const leader = await leaderOf(cluster);
  const other = random.pick(cluster.etcd.filter((member) => member !== leader));
  const kinds = [[leader], [leader, other], cluster.etcd];
  return [leader, kinds[round % kinds.length]!];
}

async function kill(context: Round): Promise<string> {
  const { cluster, random } = context;
  const [leader, victims] = await victimsOf(context);
  await Promise.all(victims.map((member) => killNode(cluster, member)));
  const downMs = between(random, 100, 4_000);
  await pause(downMs);
  await Promise.all(victims.map((member) => startEtcd(cluster, member)));
  return `killed ${namesOf(victims)} (${leader.nodeId} led etcd), started again after ${seconds(downMs)}`;
}

async function pauseSome(context: Round): Promise<string> {
  const { cluster, random } = context;
  const [leader, victims] = await victimsOf(context);
  await Promise.all(victims.map((member) => pauseNode(cluster, member)));
  const pausedMs = between(random, 500, 6_000);
  await pause(pausedMs);
  await Promise.all(victims.map((member) => resumeNode(cluster, member)));
  return `paused ${namesOf(victims)} (${leader.nodeId} led etcd) for ${seconds(pausedMs)}`;
}

async function partition({ cluster, network, random, round, leader: node }: Round): Promise<string> {
  if (network.hosts === undefined) return 'skipped: etcd partitions require network namespaces';
  const leader = await leaderOf(cluster);
  const other = random.pick(cluster.nodes.filter((one) => one !== node));
  const kinds: readonly (readonly [string, readonly Cut[]])[] = [
    [`${node.nodeId}, the leader, from etcd`, bothWays(node, cluster.etcd)],
    [`${other.nodeId} from etcd`, bothWays(other, cluster.etcd)],
    [`${leader.nodeId}, the leader of etcd, from its members`, bothWays(leader, cluster.etcd)],
    [`all nodes from ${leader.nodeId}, the leader of etcd`, bothWays(leader, cluster.nodes)],
    ['all nodes from etcd', cluster.nodes.flatMap((one) => bothWays(one, cluster.etcd))],
    [`${node.nodeId} from etcd (inbound only)`, cluster.etcd.map((member): Cut => [member, node])],
  ];
  const [what, cuts] = kinds[round % kinds.length]!;
  for (const [from, to] of cuts) await network.cut(cluster, from, to);
  const cutMs = between(random, 2_000, 8_000);
  await pause(cutMs);
  return `cut off ${what} for ${seconds(cutMs)}`;
}
