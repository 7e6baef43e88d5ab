// qed completion: prints a completion script for a shell.
import { type CommandInfo } from '../cli/command-tree.ts';
import { completionScript, SHELLS } from '../cli/completion-script.ts';
import { type Command } from '../cli/command.ts';
import { SUMMARIES } from '../cli/summaries.ts';

const options = { shell: { choices: SHELLS, demandOption: true, describe: 'The shell' } } as const;

export const completionCommand = (describeAll: () => Promise<CommandInfo[]>): Command<typeof options> => ({
  command: 'completion <shell>',
  describe: SUMMARIES.completion,
  options,
  examples: [
    ['source <($0 completion bash)', 'add this line to ~/.bashrc'],
    ['source <($0 completion zsh)', 'add this line to ~/.zshrc, after compinit'],
  ],
  run: async ({ shell }, context) => context.out(completionScript(shell, await describeAll())),
});
