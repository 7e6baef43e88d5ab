// Reads the command definitions back from yargs, for the help, shell completion and the reference.
import yargs, { type Argv } from 'yargs';

export interface FlagInfo {
  readonly name: string;
  readonly aliases: readonly string[];
  readonly type: 'boolean' | 'number' | 'string';
  readonly description: string;
  readonly choices: readonly string[];
  readonly default: string | undefined;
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

interface Handler {
  readonly description: string;
  readonly builder: object | ((command: Argv) => unknown);
  readonly demanded: readonly { readonly cmd: readonly [string] }[];
  readonly optional: Handler['demanded'];
}

/** The parts of yargs that its typings omit. */
interface Internals {
  readonly getOptions: () => Readonly<
    Record<'boolean' | 'number' | 'hiddenOptions', readonly string[]> &
      Record<'alias' | 'choices', Readonly<Record<string, readonly string[]>>> &
      Record<'default', Readonly<Record<string, string | number | boolean>>> &
      Record<'defaultDescription' | 'demandedOptions', Readonly<Record<string, string>>>
  >;
  readonly getInternalMethods: () => {
    readonly getCommandInstance: () => {
      readonly getCommandHandlers: () => Readonly<Record<string, Handler>>;
    };
    readonly getUsageInstance: () => {
      readonly getDescriptions: () => Readonly<Record<string, string | undefined>>;
    };
  };
}

/** The commands of a parser, with their subcommands. No command is run. */
export function readCommands(parser: Argv, parent?: Pick<CommandInfo, 'path' | 'flags'>): CommandInfo[] {
  const registry = (parser as Argv & Internals).getInternalMethods().getCommandInstance();
  return Object.entries(registry.getCommandHandlers())
    .filter(([name]) => name !== '$0')
    .map(([name, handler]) => {
      const child = yargs([]).help(false).version(false);
      const examples = build(child, handler);
      const path = [...(parent?.path ?? []), name];
      const own = readFlags(child);
      const positionals = [...handler.demanded, ...handler.optional].map(({ cmd: [wanted] }, at) => ({
        ...own.find((flag) => flag.name === wanted)!,
        isRequired: at < handler.demanded.length,
      }));
      const inherited = parent?.flags.filter((flag) => !own.some((one) => one.name === flag.name)) ?? [];
      const flags = [
        ...own.filter((flag) => !positionals.some((one) => one.name === flag.name)),
        ...inherited,
      ];
      const { description } = handler;
      const commands = readCommands(child, { path, flags });
      // An unnamed default subcommand, as in `qed gateway`, is the command itself.
      const unnamed = (child as Argv & Internals)
        .getInternalMethods()
        .getCommandInstance()
        .getCommandHandlers()['$0'];
      if (unnamed) examples.push(...build(child, unnamed));
      return {
        path,
        description,
        positionals,
        flags: unnamed ? readFlags(child) : flags,
        examples,
        commands,
      };
    });
}

/** Applies the definition of a command, and returns its examples, for which yargs has no getter. */
function build(parser: Argv, { builder }: Handler): CommandInfo['examples'][number][] {
  const examples: CommandInfo['examples'][number][] = [];
  const example = (line: string | CommandInfo['examples'], description = ''): Argv => {
    examples.push(...(typeof line === 'string' ? [[line, description] as const] : line));
    return parser;
  };
  if (typeof builder === 'function') builder(Object.assign(parser, { example }));
  return examples;
}

function readFlags(parser: Argv): FlagInfo[] {
  const internals = parser as Argv & Internals;
  const options = internals.getOptions();
  return Object.entries(internals.getInternalMethods().getUsageInstance().getDescriptions())
    .filter(([name, description]) => description && !options.hiddenOptions.includes(name))
    .filter(([, description]) => !description?.startsWith('__yargsString__'))
    .map(([name, description = '']) => ({
      name,
      aliases: options.alias[name] ?? [],
      type: options.boolean.includes(name) ? 'boolean' : options.number.includes(name) ? 'number' : 'string',
      description,
      choices: options.choices[name] ?? [],
      default: options.defaultDescription[name] ?? options.default[name]?.toString(),
      isRequired: name in options.demandedOptions,
    }));
}

/** Parents come before their subcommands. */
export function flatten(commands: readonly CommandInfo[]): CommandInfo[] {
  return commands.flatMap((command) => [command, ...flatten(command.commands)]);
}

export const dashed = (flag: string): string => (flag.length === 1 ? `-${flag}` : `--${flag}`);
