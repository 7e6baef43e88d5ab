// qed client: adds events, and fetches and verifies proofs.
import { type Argv } from 'yargs';
import { addCommand } from './cli/command.ts';
import { type ProcessContext } from './cli/process-context.ts';
import { add } from './client/add.ts';
import { addBulk } from './client/add-bulk.ts';
import { importFiles } from './client/import.ts';
import { exportEvents } from './client/export.ts';
import { find } from './client/find.ts';
import { get } from './client/get.ts';
import { incremental } from './client/incremental.ts';
import { info } from './client/info.ts';
import { list } from './client/list.ts';
import { membership } from './client/membership.ts';
import { tail } from './client/tail.ts';
import { verify } from './client/verify.ts';
import { verifyEvidence } from './client/verify-evidence.ts';

const EPILOGUE =
  'Exit codes: 0 verified, 1 rejected, 2 incomplete, 64 usage error.\n' +
  'Every flag is also read from the environment: --api-key as QED_API_KEY.';

export function addClient(main: Argv, context: ProcessContext): Argv {
  return main.command(
    'client',
    'Add events, and fetch and verify proofs',
    (client) => {
      context.hideArguments('qed client');
      addCommand(client, add, context);
      addCommand(client, addBulk, context);
      addCommand(client, importFiles, context);
      addCommand(client, membership, context);
      addCommand(client, find, context);
      addCommand(client, list, context);
      addCommand(client, tail, context);
      addCommand(client, exportEvents, context);
      addCommand(client, incremental, context);
      addCommand(client, get, context);
      addCommand(client, verify, context);
      addCommand(client, verifyEvidence, context);
      addCommand(client, info, context);
      return client.demandCommand(1).epilogue(EPILOGUE);
    },
    () => undefined,
  );
}
