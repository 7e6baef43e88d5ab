// qed agent auditor: replays the log and verifies snapshots and proofs against the result.
import { readSeconds, readUrls } from '../cli/flags.ts';
import { agentOptions, pubUrlsOption, qedUrlsOption, startAgent } from './flags.ts';
import { checkWitnessFlags, startWitness, witnessOptions } from './witness-flags.ts';
import { readScope, scopeOptions } from './audit-flags.ts';
import { type Command } from '../cli/command.ts';
import { offerHealthCheck } from '../cli/container-health.ts';
import { waitForShutdown } from '../cli/daemon.ts';
import { limitMemory, memoryOption, readMemory } from '../cli/memory-flag.ts';

const PORT = 8100;

const options = {
  ...agentOptions(PORT),
  ...qedUrlsOption,
  ...pubUrlsOption('Snapshot stores to verify against the log, comma-separated'),
  ...scopeOptions,
  ...memoryOption,
  'probe-interval': { type: 'string', default: '1s', describe: 'Seconds between random proof requests' },
  ...witnessOptions,
} as const;

export const auditorCommand: Command<typeof options> = {
  command: 'auditor',
  describe: 'Replay the log and verify its snapshots and proofs',
  options,
  examples: [
    [
      '$0 agent auditor --qedUrls http://127.0.0.1:8800 --pubUrls http://127.0.0.1:8888 --state-dir ./auditor',
      'audit a log and a snapshot store',
    ],
  ],
  epilogue:
    'Fetches every event and verifies each batch, link, payload and snapshot. This needs an unbound key with the read ' +
    'scope; without one, pass --public-only. Memory is capped by --memory if --state-dir is set.',
  hasVerdict: false,
  async run(flags, context) {
    const { startAuditor } = await import('../../agents/auditor/auditor.ts');
    const qedUrls = readUrls(flags.qedUrls, '--qedUrls');
    const pubUrls = readUrls(flags.pubUrls, '--pubUrls');
    const probeIntervalMs = readSeconds(flags['probe-interval'], '--probe-interval', 0.01);
    checkWitnessFlags(flags);
    const scope = readScope(flags);
    context.defer(await limitMemory(readMemory(flags.memory), context.err));
    const agent = await startAgent(flags, { role: 'auditor', port: PORT, qedUrls }, context);
    const auditor = startAuditor(agent, {
      pubUrls,
      storeKey: flags['store-key'],
      probeIntervalMs,
      statePath: flags['state-dir'],
      ...scope,
    });
    context.defer(auditor.close);
    await startWitness(auditor, flags, agent, context);
    offerHealthCheck(agent.metricsAddr);
    await waitForShutdown();
  },
};
