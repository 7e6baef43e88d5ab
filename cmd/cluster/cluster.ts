// qed cluster: runs a local cluster for experiments and failure drills. Nodes are detached `qed
// start` processes.
import { type Argv } from 'yargs';
import { addCommand } from '../cli/command.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { delay, failover } from './fault-drills.ts';
import { clean, create, run, stop } from './lifecycle.ts';
import { nodeCommands } from './node-lifecycle.ts';
import { status } from './status.ts';
import { watch } from './watch.ts';

export function addCluster(main: Argv, context: ProcessContext): Argv {
  return main.command('cluster', 'Run a local cluster and failure drills', (cluster) => {
    addCommand(cluster, create, context);
    addCommand(cluster, run, context);
    addCommand(cluster, status, context);
    addCommand(cluster, watch, context);
    addCommand(cluster, stop, context);
    addCommand(cluster, clean, context);
    for (const one of nodeCommands) addCommand(cluster, one, context);
    addCommand(cluster, failover, context);
    addCommand(cluster, delay, context);
    return cluster
      .demandCommand(1)
      .example('$0 cluster create && $0 cluster run', 'three nodes, until qed cluster stop')
      .example('$0 cluster failover', 'kills the leader five times')
      .epilogue('Exit codes: 0 success, 1 data lost or node not ready, 2 incomplete, 64 usage error.');
  });
}
