// qed archive: copies, serves and restores archives. Each subcommand is in archive/.
import { repair } from './repair.ts';
import { restoreCommand } from './restore.ts';
import { copyCommand } from './copy.ts';
import { skipCheck } from './skip-check.ts';
import { serve } from './serve.ts';
import { type CommandNode } from '../cli/command.ts';
import { SUMMARIES } from '../cli/summaries.ts';

export const archiveCommand: CommandNode = {
  command: 'archive',
  describe: SUMMARIES.archive,
  commands: [copyCommand, serve, restoreCommand, repair, skipCheck],
};
