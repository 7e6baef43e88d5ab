// qed sink check: verifies the contents of a publisher sink.
import { type Argv } from 'yargs';
import { parseSinkName } from '../../agents/publisher/sink.ts';
import { readVkey } from '../cli/flags.ts';
import { reportError } from '../cli/command.ts';
import { type ProcessContext } from '../cli/process-context.ts';
import { withSettings } from '../cli/settings.ts';

/** For commands that verify only the signatures of stored snapshots. */
export const NOT_CHECKED =
  'Not checked: that snapshots of different sizes belong to one history; that none is missing; cosignatures.';

const options = {
  vkey: { type: 'string', demandOption: true, describe: 'Verifier key or key file of the log' },
} as const;

function buildCheck(command: Argv) {
  return withSettings(
    command.positional('sink', {
      type: 'string',
      demandOption: true,
      describe: 'file:PATH, sqlite:PATH or ws:ADDR',
    }),
    options,
  ).example(
    '$0 sink check file:snapshots.jsonl --vkey log_key.pem.pub',
    'exit code 0: every line is signed by the log',
  );
}

export function addSink(main: Argv, context: ProcessContext): Argv {
  return main.command('sink', 'Inspect publisher sinks', (command) =>
    command
      .command('check <sink>', 'Verify every snapshot in a sink', buildCheck, (flags) =>
        check(flags).catch((error: unknown) => reportError(error, flags, context)),
      )
      .demandCommand(1),
  );
}

async function check({ sink = '', vkey }: { readonly sink?: string; readonly vkey: string }): Promise<void> {
  const { checkSink } = await import('../../agents/publisher/verify-sink.ts');
  const trust = { log: readVkey(vkey) };
  const { snapshots, versions, first, last, late } = await checkSink(parseSinkName(sink), trust);
  console.log(
    `${snapshots} snapshots of ${versions} versions, ${first ?? '-'} to ${last ?? '-'}: all signed by ${trust.log.name}`,
  );
  if (snapshots > versions) console.log(`${snapshots - versions} are duplicates`);
  if (late > 0) console.log(`${late} arrived out of order`);
  console.log(NOT_CHECKED);
}
