// Normalises the command definitions for shell completion and the reference.
import { type Options, type Choices } from 'yargs';
import { positionalsOf, type CommandNode } from './command.ts';
import { configOption } from './settings.ts';

/** A flag, as shell completion and the reference show it. */
export interface FlagInfo {
  readonly name: string;
  readonly aliases: string[];
  readonly type: 'boolean' | 'number' | 'string';
  readonly description: string;
  readonly choices: Choices;
  readonly default: string;
  readonly isRequired: boolean;
}

export interface CommandInfo {
  /** The words after `qed`. */
  readonly path: readonly string[];
  readonly description: string;
  readonly positionals: readonly FlagInfo[];
  readonly flags: readonly FlagInfo[];
  readonly examples: readonly (readonly [line: string, description: string])[];
  readonly commands: readonly CommandInfo[];
}

/** A default subcommand, as in `qed gateway`, is described as the command itself. */
export function describeCommand(node: CommandNode, parent: readonly string[] = []): CommandInfo {
  const path = [...parent, node.command.split(' ')[0]!];
  const own = node.commands?.find(({ command }) => command === '$0') ?? node;
  const options = { ...own.options, ...(own.run && own.options && { config: configOption }) };
  const all = Object.entries<Options>(options)
    .filter(([, { hidden }]) => !hidden)
    .map(describeFlag);
  const positionals = all.filter(({ name }) => positionalsOf(node).includes(name));
  return {
    path,
    description: node.describe,
    positionals,
    flags: all.filter((flag) => !positionals.includes(flag)),
    examples: own.examples ?? [],
    commands: (node.commands ?? [])
      .filter((child) => child !== own)
      .map((child) => describeCommand(child, path)),
  };
}

function describeFlag([name, option]: [string, Options]): FlagInfo {
  return {
    name,
    aliases: [option.alias ?? []].flat(),
    type: option.type === 'boolean' || option.type === 'number' ? option.type : ('string' as const),
    description: option.describe ?? '',
    choices: option.choices ?? [],
    default: option.defaultDescription ?? String(option.default ?? ''),
    isRequired: option.demandOption === true,
  };
}

/** Parents come before their subcommands. */
export function flatten(commands: readonly CommandInfo[]): CommandInfo[] {
  return commands.flatMap((command) => [command, ...flatten(command.commands)]);
}

export const dashed = (flag: string): string => (flag.length === 1 ? `-${flag}` : `--${flag}`);
