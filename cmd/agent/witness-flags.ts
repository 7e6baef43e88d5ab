// Flags that make an auditor or monitor also act as a witness.
import { type InferredOptionTypes } from 'yargs';
import type { Agent } from '../../agents/runtime/agent.ts';
import type { ServeWitnessOptions } from '../../agents/witness/serve.ts';
import { readListenAddress } from '../cli/daemon.ts';
import { usage } from '../cli/flags.ts';
import { type ProcessContext } from '../cli/process-context.ts';

export const witnessOptions = {
  'witness-addr': {
    type: 'string',
    describe: 'Listen address for C2SP tlog-witness requests; requires --state-dir',
  },
} as const;

export type WitnessFlags = Partial<InferredOptionTypes<typeof witnessOptions>> & {
  readonly 'state-dir'?: string | undefined;
};

/** Validates the flags before any resource is opened. */
export function checkWitnessFlags(flags: WitnessFlags): void {
  if (flags['witness-addr'] === undefined) return;
  readListenAddress('--witness-addr', flags['witness-addr'], 0);
  if (flags['state-dir'] !== undefined) return;
  throw usage('--witness-addr needs --state-dir', {
    hint: 'A witness must persist its key and the checkpoints it has cosigned.',
  });
}

/** Adds a witness to the agent's role if --witness-addr is set. */
export async function startWitness(
  role: ServeWitnessOptions['role'],
  flags: WitnessFlags,
  agent: Agent,
  context: ProcessContext,
): Promise<void> {
  if (flags['witness-addr'] === undefined) return;
  const { serveWitness } = await import('../../agents/witness/serve.ts');
  const wanted = readListenAddress('--witness-addr', flags['witness-addr'], 0);
  const witness = await serveWitness({ agent, role, wanted });
  context.defer(() => witness.close());
}
