// qed cluster create, run, stop and clean.
import { join, resolve } from 'node:path';
import { startAll, stopAll } from './local/start-stop.ts';
import { QedError } from '../../src/core/base/errors.ts';
import { type Command } from '../cli/command.ts';
import { usage } from '../cli/flags.ts';
import { checkEtcd } from './local/etcd.ts';
import { dirFlag, sharedOptions } from './flags.ts';
import {
  createCluster,
  DEFAULT_DIRECTORY,
  NODES_MAX,
  openCluster,
  processGroupsOf,
  removeCluster,
  runnersOf,
  urlOf,
  type Cluster,
  type ClusterNode,
  type ManagedProcess,
} from './local/layout.ts';
import { withClusterLock } from './local/pid-files.ts';
import { clientUrl, inspectProcess } from './local/processes.ts';
import { sinksOf, startPublisher } from './local/publisher.ts';

const createOptions = {
  ...sharedOptions,
  nodes: { alias: 'n', type: 'number', default: 3, describe: 'Number of nodes' },
  engine: {
    choices: ['embedded', 'etcd'] as const,
    default: 'embedded' as const,
    describe: 'Replication engine; etcd starts one member, or three for three or more nodes',
  },
} as const;

export const create: Command<typeof createOptions> = {
  command: 'create',
  describe: 'Create the cluster directory, configuration and keys',
  options: createOptions,
  examples: [
    ['$0 cluster create', 'three nodes in ./cluster'],
    ['$0 cluster create --engine etcd', 'three nodes on three members of etcd, which has to be installed'],
    ['$0 cluster create -n 5 --dir /tmp/five', 'five nodes on free ports'],
  ],
  async run({ nodes: count, dir, engine }, context) {
    if (!Number.isInteger(count) || count < 1 || count > NODES_MAX)
      throw usage(`-n: not a number of nodes from 1 to ${NODES_MAX}`);
    if (engine === 'etcd') checkEtcd();
    const etcdMembers = engine === 'embedded' ? 0 : count < 3 ? 1 : 3;
    // Clusters in other directories keep to random ports, so that several can run together.
    const useWellKnownPorts = resolve(dir) === resolve(DEFAULT_DIRECTORY);
    const cluster = await createCluster({
      directory: dir,
      count,
      useWellKnownPorts,
      etcdMembers,
      hasProxy: etcdMembers > 1,
    });
    const head = `A cluster of ${count} in ${cluster.directory}`;
    const next = `Run it with: qed cluster run${dirFlag(dir)}`;
    context.out([head, describeCluster(cluster), next].join('\n'));
  },
};

export const run: Command<typeof sharedOptions> = {
  command: 'run',
  describe: 'Start all nodes and a publisher',
  options: sharedOptions,
  examples: [['$0 cluster run', 'the nodes run on in the background until qed cluster stop']],
  async run({ dir }, context) {
    const cluster = openCluster(dir);
    await withClusterLock(cluster, async () => {
      requireStopped(
        cluster,
        runnersOf(cluster),
        'It is the same cluster; see qed cluster status, or start single nodes with qed cluster start-node.',
      );
      context.err('Starting the nodes…');
      const { node, term } = await startAll(cluster);
      await startPublisher(cluster).catch(async (error: unknown) => {
        await stopAll(cluster);
        throw error;
      });
      const text = [
        describeCluster(cluster),
        describeLeader(cluster, node, term),
        tryNext(cluster, node, dir),
      ];
      context.out(text.join('\n'));
    });
  },
};

function describeLeader({ nodes }: Cluster, { nodeId }: ClusterNode, term: number): string {
  return `${nodeId} leads in term ${term}; all ${nodes.length} nodes are ready.`;
}

function tryNext({ directory }: Cluster, leader: ClusterNode, dir: string): string {
  const key = `QED_API_KEY=$(cat ${join(directory, 'keys', 'api_key')})`;
  return `Try next:\n  ${key} qed add "hello" --endpoint ${urlOf(leader)}\n  ${dirFlag(dir) === '' ? '' : `${key} `}qed console --endpoint ${urlOf(leader)}\n  qed cluster failover --kill${dirFlag(dir)}`;
}

function requireStopped(cluster: Cluster, processes: readonly ManagedProcess[], hint: string): void {
  const running = processes.filter((node) => inspectProcess(cluster, node).state !== 'stopped');
  if (running.length === 0) return;
  throw new QedError(
    'store-locked',
    `the cluster in ${cluster.directory} is already running: ${running.map(({ nodeId }) => nodeId).join(', ')}`,
    { hint },
  );
}

export const stop: Command<typeof sharedOptions> = {
  command: 'stop',
  describe: 'Stop all nodes and the publisher',
  options: sharedOptions,
  examples: [['$0 cluster stop', 'finish in-flight requests and keep all data']],
  async run({ dir }, context) {
    const cluster = openCluster(dir);
    const endings = await withClusterLock(cluster, () => stopAll(cluster));
    const lines = endings.map(({ nodeId, ending }) => `${nodeId} ${ending}`);
    context.out(lines.join('\n'));
  },
};

export const clean: Command<typeof sharedOptions> = {
  command: 'clean',
  describe: 'Remove the cluster with all its data and keys',
  options: sharedOptions,
  examples: [['$0 cluster stop && $0 cluster clean', 'nothing is left']],
  async run({ dir }, context) {
    const cluster = openCluster(dir);
    await withClusterLock(cluster, () => {
      requireStopped(
        cluster,
        processGroupsOf(cluster).flat(),
        `Stop it first: qed cluster stop${dirFlag(dir)}`,
      );
      removeCluster(cluster);
      return Promise.resolve();
    });
    context.out(`Removed the cluster in ${cluster.directory}`);
  },
};

function describeCluster(cluster: Cluster): string {
  const { nodes, etcd, vkey } = cluster;
  const lines = nodes.map(
    (node) => `  ${node.nodeId.padEnd(8)}${urlOf(node)}   management ${urlOf(node, 'mgmt')}`,
  );
  const members = etcd.map((member) => `  ${member.nodeId.padEnd(8)}${clientUrl(member)}`);
  const sinks = sinksOf(cluster).map((sink) => `  sink    ${sink}`);
  return [...members, ...lines, ...sinks, `  vkey    ${vkey}`].join('\n');
}
