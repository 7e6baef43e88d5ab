// qed completion: prints a completion script for a shell.
import { type Argv } from 'yargs';
import { type CommandInfo } from '../cli/command-tree.ts';
import { completionScript, SHELLS } from '../cli/completion-script.ts';
import { type ProcessContext } from '../cli/process-context.ts';

export function completionAdder(describeCommands: () => Promise<readonly CommandInfo[]>) {
  return (main: Argv, context: ProcessContext): Argv =>
    main.command(
      'completion <shell>',
      'Print a shell completion script',
      (command) =>
        command
          .positional('shell', { choices: SHELLS, demandOption: true, describe: 'The shell' })
          .example('source <($0 completion bash)', 'add this line to ~/.bashrc')
          .example('source <($0 completion zsh)', 'add this line to ~/.zshrc, after compinit'),
      async ({ shell }) => context.out(completionScript(shell, await describeCommands())),
    );
}
