// qed agent auditor: replays the log and verifies snapshots and proofs against the result.
import { type Argv, type InferredOptionTypes } from 'yargs';
import { memoryOption, readMemory, readSeconds, readUrls } from '../cli/flags.ts';
import { withSettings } from '../cli/settings.ts';
import { agentOptions, pubUrlsOption, qedUrlsOption, runAgent } from './flags.ts';
import { checkWitnessFlags, withWitness, witnessOptions } from './witness-flags.ts';
import { readScope, scopeOptions } from './audit-flags.ts';

const PORT = 8100;

const options = {
  ...agentOptions(PORT),
  ...qedUrlsOption,
  ...pubUrlsOption('Snapshot stores to verify against the log, comma-separated'),
  ...scopeOptions,
  ...memoryOption,
  'probe-interval': { type: 'number', default: 1, describe: 'Seconds between random proof requests' },
  ...witnessOptions,
} as const;

function build(command: Argv) {
  return withSettings(command, options)
    .example(
      '$0 agent auditor --qedUrls http://127.0.0.1:8800 --pubUrls http://127.0.0.1:8888 --state ./auditor',
      'audit a log and a snapshot store',
    )
    .epilogue(
      [
        'Fetches every event and verifies each batch, link, payload and snapshot. This needs an unbound key with the read',
        'scope; without one, pass --public-only. Memory is capped by --memory if --state is set.',
      ].join('\n'),
    );
}

export function addAuditor(agent: Argv): Argv {
  return agent.command('auditor', 'Replay the log and verify its snapshots and proofs', build, run);
}

type Flags = InferredOptionTypes<typeof options>;

async function run(flags: Flags): Promise<void> {
  const { startAuditor } = await import('../../agents/auditor/auditor.ts');
  const qedUrls = readUrls(flags.qedUrls, '--qedUrls');
  const pubUrls = readUrls(flags.pubUrls, '--pubUrls');
  const probeIntervalMs = readSeconds(flags['probe-interval'], '--probe-interval', 0.01);
  checkWitnessFlags(flags);
  const scope = readScope(flags);
  return runAgent(flags, { role: 'auditor', port: PORT, qedUrls }, async (agent) => {
    const auditor = startAuditor(agent, {
      pubUrls,
      storeKey: flags['store-key'],
      probeIntervalMs,
      statePath: flags.state,
      memory: readMemory(flags.memory),
      ...scope,
    });
    const { approve, observe: onSigned } = auditor;
    return withWitness(auditor, flags, agent, {
      knownSize: auditor.knownSize,
      approve,
      onSigned,
      replays: true,
    });
  });
}
