// qed cluster: runs a local cluster for experiments and failure drills. Nodes are detached `qed
// start` processes.
import { type CommandNode } from '../cli/command.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { delay, failover, proxy } from './fault-drills.ts';
import { clean, create, run, stop } from './lifecycle.ts';
import { nodeCommands } from './node-lifecycle.ts';
import { status } from './status.ts';
import { watch } from './watch.ts';

export const clusterCommand: CommandNode = {
  command: 'cluster',
  describe: SUMMARIES.cluster,
  commands: [create, run, status, watch, stop, clean, ...nodeCommands, failover, delay, proxy],
  examples: [
    ['$0 cluster create && $0 cluster run', 'three nodes, until qed cluster stop'],
    ['$0 cluster failover', 'kills the leader five times'],
  ],
  epilogue: 'Exit codes: 0 success, 1 data lost or node not ready, 2 incomplete, 64 usage error.',
};
