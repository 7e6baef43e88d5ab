// qed agent monitor: checks the log for forks, outages, stalls and publication lag, and checks that
// snapshot stores serve what it published.
import { listOption, readSeconds, readUrls } from '../cli/flags.ts';
import { agentOptions, keepOption, pubUrlsOption, readKeep, startAgent } from './flags.ts';
import { checkWitnessFlags, startWitness, witnessOptions } from './witness-flags.ts';
import { type Command } from '../cli/command.ts';
import { offerHealthCheck } from '../cli/container-health.ts';
import { waitForShutdown } from '../cli/daemon.ts';

const PORT = 8200;
const MIN_S = 0.01;

const options = {
  ...agentOptions(PORT),
  endpoints: {
    ...listOption,
    describe: 'Log nodes, comma-separated; other members are discovered',
    // Accept the auditor's flag names too.
    alias: ['endpoint', 'qedUrls', 'qed-urls'],
  },
  ...pubUrlsOption('Snapshot stores to compare, comma-separated'),
  every: { type: 'string', default: '2s', describe: 'Seconds between polls of nodes and stores' },
  'max-age': {
    type: 'string',
    default: '60s',
    describe: 'Seconds without a new head before the log is stale',
  },
  'max-lag': {
    type: 'string',
    default: '10s',
    describe: 'Seconds allowed for a head to reach every node, every store and gossip',
  },
  'max-outage': {
    type: 'string',
    default: '15s',
    describe: 'Seconds without a response before reporting an outage',
  },
  ...keepOption('Snapshots to retain for comparison with stores'),
  ...witnessOptions,
} as const;

export const monitorCommand: Command<typeof options> = {
  command: 'monitor',
  describe: 'Monitor the log and raise alerts',
  options,
  examples: [
    [
      '$0 agent monitor --endpoints http://127.0.0.1:8800 --pubUrls http://127.0.0.1:8888 --state-dir ./monitor',
      'the log and a snapshot store',
    ],
  ],
  epilogue: 'Evidence of tampering is kept in <state-dir>/evidence; check it with qed verify.',
  hasVerdict: false,
  async run(flags, context) {
    const { startMonitor } = await import('../../agents/monitor/monitor.ts');
    const endpoints = readUrls(flags.endpoints, '--endpoints');
    const stores = readUrls(flags.pubUrls, '--pubUrls');
    const timing = {
      everyMs: readSeconds(flags.every, '--every', MIN_S),
      maxAgeMs: readSeconds(flags['max-age'], '--max-age', MIN_S),
      maxLagMs: readSeconds(flags['max-lag'], '--max-lag', MIN_S),
      maxOutageMs: readSeconds(flags['max-outage'], '--max-outage', MIN_S),
    };
    checkWitnessFlags(flags);
    const agent = await startAgent(flags, { role: 'monitor', port: PORT, qedUrls: endpoints }, context);
    const monitor = await startMonitor(agent, {
      endpoints,
      stores,
      storeKey: flags['store-key'],
      keep: readKeep(flags),
      timing,
      now: Date.now,
    });
    context.defer(monitor.close);
    await startWitness(monitor, flags, agent, context);
    offerHealthCheck(agent.metricsAddr);
    await waitForShutdown();
  },
};
