// qed client: adds events, and fetches and verifies proofs.
import { type Argv } from 'yargs';
import { addCommand } from '../cli/command.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { add } from './add.ts';
import { importFiles } from './import.ts';
import { get } from './get.ts';
import { incremental } from './incremental.ts';
import { info } from './info.ts';
import { membership } from './membership.ts';
import { verify } from './verify.ts';

const EPILOGUE =
  'Exit codes: 0 verified, 1 rejected, 2 incomplete, 64 usage error.\n' +
  'Every flag is also read from the environment: --api-key as QED_API_KEY.';

/** `qed add` and `qed verify` are the same commands as their `qed client` forms. */
export function addEverydayCommands(main: Argv, context: ProcessContext): Argv {
  context.hideArguments('qed client');
  addCommand(main, add, context);
  addCommand(main, importFiles, context);
  return addCommand(main, verify, context);
}

export function addClient(main: Argv, context: ProcessContext): Argv {
  return main.command(
    'client',
    'Add events, and fetch and verify proofs',
    (client) => {
      context.hideArguments('qed client');
      addCommand(client, add, context);
      addCommand(client, membership, context);
      addCommand(client, incremental, context);
      addCommand(client, get, context);
      addCommand(client, verify, context);
      addCommand(client, info, context);
      return client.demandCommand(1).epilogue(EPILOGUE);
    },
    () => undefined,
  );
}
