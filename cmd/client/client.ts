// qed client: adds events, and fetches and verifies proofs.
import { type CommandNode } from '../cli/command.ts';
import { SUMMARIES } from '../cli/summaries.ts';
import { add } from './add.ts';
import { get } from './get.ts';
import { incremental } from './incremental.ts';
import { info } from './info.ts';
import { membership } from './membership.ts';
import { verify } from './verify.ts';

export const clientCommand: CommandNode = {
  command: 'client',
  describe: SUMMARIES.client,
  commands: [add, membership, incremental, get, verify, info],
  epilogue:
    'Exit codes: 0 verified, 1 rejected, 2 incomplete, 64 usage error.\n' +
    'Every flag is also read from the environment: --api-key as QED_API_KEY.',
};
