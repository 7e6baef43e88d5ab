// qed cluster failover, delay and proxy: inject leader failures and network latency.
import { type Command } from '../cli/command.ts';
import { waitForShutdown } from '../cli/daemon.ts';
import { EXIT_REJECTED, EXIT_INCOMPLETE } from '../cli/exit-codes.ts';
import { usage } from '../cli/flags.ts';
import { interruption } from '../cli/process-context.ts';
import { sharedOptions } from './flags.ts';
import { parseDelay, setDelay } from './local/delay.ts';
import { DRILL_TARGETS } from './local/drill-targets.ts';
import { serveProxy } from './local/etcd-proxy.ts';
import { runFailover } from './local/failover.ts';
import { openCluster } from './local/layout.ts';
import { withClusterLock } from './local/pid-files.ts';
import { describeFailover, describeRound } from './print-status.ts';

const failoverOptions = {
  ...sharedOptions,
  kill: { type: 'boolean', default: false, describe: 'Kill the leader to simulate a crash (default)' },
  pause: { type: 'boolean', default: false, describe: 'Pause the leader to simulate a hang' },
  rounds: { type: 'number', default: 5, describe: 'Number of failures' },
  target: {
    choices: ['node', 'etcd'] as const,
    describe: 'Whose leader fails',
    defaultDescription: 'etcd if the cluster uses it',
  },
} as const;

export const failover: Command<typeof failoverOptions> = {
  command: 'failover',
  describe: 'Fail the leader under load and verify that no events are lost',
  options: failoverOptions,
  examples: [
    ['$0 cluster failover --kill', 'five rounds; the test events remain in the log'],
    ['$0 cluster failover --pause --rounds 20', 'exit code 1 if an acknowledged event is lost or duplicated'],
  ],
  async run({ dir, rounds, kill, pause, target }, context) {
    if (kill && pause) throw usage('specify --kill or --pause, not both');
    if (!Number.isInteger(rounds) || rounds < 1) throw usage('--rounds: not a number of rounds');
    const cluster = openCluster(dir);
    if (cluster.nodes.length < 3)
      throw usage(
        `a cluster of ${cluster.nodes.length} cannot survive a leader failure; use at least three nodes`,
      );
    const usesEtcd = cluster.etcd.length > 0;
    if (target === 'etcd' && !usesEtcd)
      throw usage('--target etcd: this cluster does not use etcd', {
        hint: 'Create one that does: qed cluster create --engine etcd',
      });
    const done = await withClusterLock(cluster, () =>
      runFailover(cluster, {
        mode: pause ? 'pause' : 'kill',
        target: DRILL_TARGETS[target ?? (usesEtcd ? 'etcd' : 'node')],
        rounds,
        signal: interruption(context, 'interrupted; all nodes were restored'),
        onStep: context.err,
        onRound: (round, number) => context.out(describeRound(round, number)),
      }),
    );
    context.out(describeFailover(done));
    if (done.verdict.problems.length > 0) context.exit(EXIT_REJECTED);
  },
};

const delayOptions = {
  ...sharedOptions,
  action: {
    choices: ['add', 'remove'] as const,
    demandOption: true,
    describe: 'Add or remove the delay',
  },
  time: { type: 'string', describe: 'One-way delay, such as 50ms' },
} as const;

export const delay: Command<typeof delayOptions> = {
  command: 'delay <action> [time]',
  describe: 'Add or remove latency between nodes, and between etcd members',
  options: delayOptions,
  examples: [
    ['$0 cluster delay add 50ms', 'simulate an intercontinental link: 100 ms round trip'],
    ['$0 cluster delay remove', 'restore normal latency'],
  ],
  async run({ dir, action, time }, context) {
    if (action === 'add' && time === undefined) throw usage('delay add: specify a delay, such as 50ms');
    const ms = action === 'add' ? parseDelay(String(time)) : 0;
    const cluster = openCluster(dir);
    const nodeIds = await setDelay(cluster, ms);
    const what = ms === 0 ? 'no longer delays' : `delays by ${ms} ms`;
    const text =
      nodeIds.length === 0
        ? 'no node runs'
        : `${nodeIds.join(', ')}: each ${what} what it sends to the others`;
    context.out(text);
    if (cluster.etcd.length === 1) context.err('etcd has a single member, so appends are not delayed.');
    const missed = [...cluster.nodes, ...(cluster.etcd.length > 1 ? cluster.etcd : [])]
      .map(({ nodeId }) => nodeId)
      .filter((nodeId) => !nodeIds.includes(nodeId));
    if (missed.length === 0) return;
    context.err(`Not applied to ${missed.join(', ')}; see qed cluster status.`);
    context.exit(EXIT_INCOMPLETE);
  },
};

export const proxy: Command<typeof sharedOptions> = {
  command: 'proxy',
  describe: 'Forward and delay the traffic between etcd members',
  options: sharedOptions,
  examples: [['$0 cluster proxy', 'qed cluster run starts this in the background']],
  async run({ dir }, context) {
    const cluster = openCluster(dir);
    if (!cluster.proxy) throw usage('this cluster has no traffic between etcd members to forward');
    await serveProxy(cluster, cluster.proxy, context);
    await waitForShutdown();
  },
};
