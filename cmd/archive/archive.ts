// qed archive: copies, serves and restores archives. Each subcommand is in archive/.
import { type Argv } from 'yargs';
import { repair } from './repair.ts';
import { restoreCommand } from './restore.ts';
import { copyCommand } from './copy.ts';
import { serve } from './serve.ts';
import { addCommand } from '../cli/command.ts';
import { type ProcessContext } from '../cli/process-context.ts';

export function addArchive(main: Argv, context: ProcessContext): Argv {
  return main.command('archive', 'Copy, serve and restore archives', (archive) => {
    addCommand(archive, copyCommand, context);
    addCommand(archive, serve, context);
    addCommand(archive, restoreCommand, context);
    addCommand(archive, repair, context);
    return archive;
  });
}
