// qed cluster start-node, stop-node, pause-node and resume-node: act on one node.
import { QedError } from '../../src/core/base/errors.ts';
import { type Command } from '../cli/command.ts';
import { sharedOptions } from './flags.ts';
import { isEtcd, openCluster, runnerNamed, urlOf, type Cluster, type Runner } from './local/layout.ts';
import { withClusterLock } from './local/pid-files.ts';
import { pauseNode, resumeNode, stopNode } from './local/processes.ts';
import { startRunner } from './local/start-stop.ts';

const nodeOptions = {
  ...sharedOptions,
  node: { type: 'string', demandOption: true, describe: 'Node ID, as shown by status' },
} as const;

interface NodeCommand {
  readonly name: string;
  readonly describe: string;
  readonly example: string;
  /** Returns the result text, printed after the node ID. */
  readonly work: (cluster: Cluster, node: Runner) => Promise<string>;
}

const commands: readonly NodeCommand[] = [
  {
    name: 'start-node',
    describe: 'Start a node that was stopped',
    example: 'it catches up by itself',
    async work(cluster, node) {
      if (!isEtcd(node) && !cluster.isFounded)
        throw new QedError(
          'unreachable',
          'cannot start a single node: the cluster has not been bootstrapped',
          { hint: 'Run it: qed cluster run' },
        );
      const outcome = await startRunner(cluster, node);
      if (isEtcd(node)) return 'runs';
      const waiting = ', but is not ready: too few others run; see qed cluster status';
      return `runs at ${urlOf(node)}${outcome === 'no quorum' ? waiting : ''}`;
    },
  },
  {
    name: 'stop-node',
    describe: 'Stop a node; the cluster stays available while it has a quorum',
    example: 'for example, to upgrade it',
    work: stopNode,
  },
  {
    name: 'pause-node',
    describe: 'Pause the process of a node, as if its machine hung',
    example: 'until resume-node',
    async work(cluster, node) {
      if (await pauseNode(cluster, node)) return 'is paused';
      throw doesNotRun(node);
    },
  },
  {
    name: 'resume-node',
    describe: 'Resume a paused node',
    example: 'undo pause-node',
    async work(cluster, node) {
      if (await resumeNode(cluster, node)) return 'resumed';
      throw doesNotRun(node);
    },
  },
];

function doesNotRun({ nodeId }: Runner): QedError {
  return new QedError('unreachable', `${nodeId} is not running`, {
    hint: `Start it: qed cluster start-node ${nodeId}`,
  });
}

function nodeCommand({ name, describe, example, work }: NodeCommand): Command<typeof nodeOptions> {
  return {
    command: `${name} <node>`,
    describe,
    options: nodeOptions,
    examples: [[`$0 cluster ${name} node2`, example]],
    async run({ dir, node: nodeId }, context) {
      const cluster = openCluster(dir);
      const node = runnerNamed(cluster, nodeId);
      const done = await withClusterLock(cluster, () => work(cluster, node));
      context.out(`${nodeId} ${done}`);
    },
  };
}

export const nodeCommands = commands.map(nodeCommand);
