// The content of the completion scripts. completion.extended.test.ts runs them in real shells.
import { completionScript, SHELLS } from '../cli/completion-script.ts';
import { describeCommands } from '../main.ts';

it.each(SHELLS)('offers subcommands and flags in %s', async (shell) => {
  const script = completionScript(shell, await describeCommands());
  expect(script).toContain("' key') commands='create list ");
  expect(script).toMatch(/' client add'\) .*flags='[^']*--no-verify/);
  expect(script).toMatch(/ _qed qed$/);
});
