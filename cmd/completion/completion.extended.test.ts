// Runs the generated completion scripts in real shells.
import { execFileSync, spawnSync } from 'node:child_process';
import { completionScript, SHELLS } from '../cli/completion-script.ts';
import { describeCommands } from '../main.ts';

/**
 * For each shell, a script that calls the registered function as the shell's line editor would,
 * with the words in "$@".
 */
const DRIVERS = {
  bash: `eval "$(cat)"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
    registered=($(complete -p qed)); "\${registered[4]}"; echo "\${COMPREPLY[@]}"`,
  zsh: `compdef() { registered=$1; }; _files() { :; }
    compadd() { shift; print -r -- \${(M)@:#\${words[CURRENT]}*}; }
    eval "$(cat)"; words=("$@"); CURRENT=$#; $registered`,
};

describe.each(SHELLS)('%s', (shell) => {
  const isMissing = spawnSync(shell, ['-c', ':']).error !== undefined;
  let script = '';
  beforeAll(async () => {
    script = completionScript(shell, await describeCommands());
  });

  (isMissing ? it.skip : it).each([
    ['qed ar', 'archive'],
    ['qed archive ', 'copy serve restore repair skip-check'],
    ['qed key c', 'create confirm'],
    ['qed archive copy --tru', '--trust'],
    ['qed status --m', '--mgmt-endpoint'],
    ['qed gateway --tru', '--trust'],
    ['qed gateway status --pol', ''],
    ['qed agent --alertsUrls status mon', 'monitor'],
    ['qed client add --no-v', '--no-verify'],
    ['qed search --format csv --ord', '--order'],
    ['qed start --path ', ''],
  ])(`completes "%s" with "%s"${isMissing ? ` (skipped: ${shell} is not installed)` : ''}`, (line, words) => {
    const output = execFileSync(shell, ['-c', DRIVERS[shell], shell, ...line.split(' ')], { input: script });
    expect(output.toString().trim()).toBe(words);
  });
});
