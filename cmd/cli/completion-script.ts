// Generates static completion scripts, so that completing a word does not start Node.js.
import { dashed, flatten, type CommandInfo, type FlagInfo } from './command-tree.ts';

export const SHELLS = ['bash', 'zsh'] as const;

/**
 * Valid in both shells. Given the words up to the cursor, sets `candidates`, or leaves it empty
 * where a file name may fit. Bash passes `--flag=value` as three words.
 */
const CANDIDATES = `_qed_candidates() {
  local command= previous= word commands flags valued
  _qed_describe ''
  while [ $# -gt 1 ]; do
    word=$1; shift
    [ "$word" = = ] && continue
    if [[ " $valued " == *" $previous "* && -n $previous ]]; then word=
    elif [[ " $commands " == *" $word "* && -n $word ]]; then
      command="$command $word"; _qed_describe "$command"
    fi
    previous=$word
  done
  if [[ " $valued " == *" $previous "* && -n $previous ]]; then
    candidates=
  elif [[ $1 == -* ]]; then candidates="$flags --help"
  else candidates=$commands
  fi
}`;

const REGISTER = {
  bash: `_qed() {
  local candidates word=\${COMP_WORDS[COMP_CWORD]#=}
  _qed_candidates "\${COMP_WORDS[@]:1:COMP_CWORD-1}" "$word"
  COMPREPLY=($(compgen -W "$candidates" -- "$word"))
}
complete -o default -F _qed qed`,
  zsh: `_qed() {
  local candidates
  _qed_candidates "\${(@)words[2,CURRENT]}"
  compadd -- \${=candidates} || _files
}
compdef _qed qed`,
};

export function completionScript(shell: (typeof SHELLS)[number], commands: readonly CommandInfo[]): string {
  const cases = [{ path: [], flags: [], commands }, ...flatten(commands)].map(caseOf);
  return [
    `_qed_describe() {\n  case $1 in\n${cases.join('\n')}\n  esac\n}`,
    CANDIDATES,
    REGISTER[shell],
  ].join('\n');
}

function caseOf(command: Pick<CommandInfo, 'path' | 'flags' | 'commands'>): string {
  const { path, flags, commands } = command;
  const spellings = ({ name, aliases }: FlagInfo): string[] => [name, ...aliases].map(dashed);
  const offered = flags.map(({ name, type, default: value }) =>
    type === 'boolean' && value === 'true' ? `--no-${name}` : `--${name}`,
  );
  const valued = flags.filter(({ type }) => type !== 'boolean').flatMap(spellings);
  return [
    `    '${path.map((word) => ` ${word}`).join('')}')`,
    `commands='${commands.map((one) => one.path.at(-1)).join(' ')}'`,
    `flags='${offered.join(' ')}' valued='${valued.join(' ')}'`,
    ';;',
  ].join(' ');
}
