// qed archive: writes, serves and restores archives. Each subcommand is in archive/.
import { type Argv } from 'yargs';
import { clean } from './clean.ts';
import { restoreCommand } from './restore.ts';
import { serve } from './serve.ts';
import { sync } from './sync.ts';
import { addCommand } from '../cli/command.ts';
import { type ProcessContext } from '../cli/process-context.ts';

export function addArchive(main: Argv, context: ProcessContext): Argv {
  return main.command('archive', 'Write, serve and restore archives', (archive) => {
    addCommand(archive, sync, context);
    addCommand(archive, serve, context);
    addCommand(archive, restoreCommand, context);
    addCommand(archive, clean, context);
    return archive;
  });
}
