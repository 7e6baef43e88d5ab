// CLI entry point: dispatches the command and maps errors to messages and exit codes. `qed NAME` is
// implemented in NAME.ts and NAME/; shared code is in cli/.
import { type Argv } from 'yargs';
import { QedError, usage } from '../src/base/errors.ts';
import { readCommands, type CommandInfo } from './cli/command-tree.ts';
import { EXIT_FAILED, EXIT_USAGE } from './cli/exit-codes.ts';
import { createParser } from './cli/parser.ts';
import { createProcessContext, type ProcessContext } from './cli/process-context.ts';
import { software } from './version/version.ts';

type Add = (main: Argv, context: ProcessContext) => Argv;

interface Module {
  /** The commands that it adds. */
  readonly names: readonly string[];
  readonly load: () => Promise<Add>;
}

/** Only the module of the command is loaded, because the libraries of others take time to load. */
export const modules: readonly Module[] = [
  { names: ['start'], load: async () => (await import('./start/start.ts')).addStart },
  { names: ['gateway'], load: async () => (await import('./gateway/gateway.ts')).addGateway },
  { names: ['agent'], load: async () => (await import('./agent/agent.ts')).addAgent },
  { names: ['store'], load: async () => (await import('./store/store.ts')).addStore },
  {
    names: ['add', 'import', 'verify'],
    load: async () => (await import('./client/client.ts')).addEverydayCommands,
  },
  { names: ['client'], load: async () => (await import('./client/client.ts')).addClient },
  { names: ['search'], load: async () => (await import('./search/search.ts')).addSearch },
  { names: ['console'], load: async () => (await import('./console/console.ts')).addConsole },
  { names: ['audit'], load: async () => (await import('./audit/audit.ts')).addAudit },
  { names: ['archive'], load: async () => (await import('./archive/archive.ts')).addArchive },
  { names: ['key'], load: async () => (await import('./key/key.ts')).addKey },
  { names: ['token'], load: async () => (await import('./token/token.ts')).addToken },
  { names: ['rules'], load: async () => (await import('./rules/rules.ts')).addRules },
  { names: ['retention'], load: async () => (await import('./retention/retention.ts')).addRetention },
  { names: ['erase'], load: async () => (await import('./erase/erase.ts')).addErase },
  { names: ['status'], load: async () => (await import('./status/status.ts')).addStatus },
  { names: ['rebuild'], load: async () => (await import('./rebuild/rebuild.ts')).addRebuild },
  { names: ['member'], load: async () => (await import('./member/member.ts')).addMember },
  { names: ['recover'], load: async () => (await import('./recover/recover.ts')).addRecover },
  { names: ['generate'], load: async () => (await import('./generate/generate.ts')).addGenerate },
  { names: ['demo'], load: async () => (await import('./demo/demo.ts')).addDemo },
  { names: ['lab'], load: async () => (await import('./lab/lab.ts')).addLab },
  { names: ['cluster'], load: async () => (await import('./cluster/cluster.ts')).addCluster },
  {
    names: ['notifierstore'],
    load: async () => (await import('./notifierstore/notifierstore.ts')).addNotifierstore,
  },
  {
    names: ['completion'],
    load: async () => (await import('./completion/completion.ts')).completionAdder(describeCommands),
  },
  { names: ['version'], load: async () => (await import('./version/version.ts')).addVersion },
];

/** The sections of the help and of the reference. */
export const GROUPS: Readonly<Record<string, readonly string[]>> = {
  'Run a log': ['start', 'gateway', 'agent', 'store'],
  'Use a log': ['add', 'import', 'search', 'verify', 'client', 'console'],
  'Audit and archive': ['audit', 'archive'],
  Administer: [
    'status',
    'key',
    'token',
    'rules',
    'retention',
    'erase',
    'member',
    'rebuild',
    'recover',
    'generate',
  ],
  'Learn and test': ['demo', 'lab', 'cluster', 'notifierstore'],
  Other: ['completion', 'version'],
};

/** Loads sequentially, because Jest mishandles concurrent imports. */
async function addModules(main: Argv, context: ProcessContext, wanted = modules): Promise<Argv> {
  for (const { load } of wanted) (await load())(main, context);
  return main;
}

export async function describeCommands(): Promise<readonly CommandInfo[]> {
  const context = { ...createProcessContext(), hideArguments: () => undefined };
  return readCommands(await addModules(createParser([]), context));
}

/** yargs cannot group commands. */
function formatHelp(commands: readonly CommandInfo[]): string {
  const describe = (name: string): string =>
    `  qed ${name.padEnd(15)}${commands.find(({ path }) => path[0] === name)!.description}`;
  return [
    'qed <command>',
    'A tamper-evident audit log: signed snapshots, and proofs of membership, absence and growth.',
    ...Object.entries(GROUPS).map(([title, names]) => [`${title}:`, ...names.map(describe)].join('\n')),
    `Examples:
  qed demo                     explore a temporary log with generated events
  qed start                    run a log in ./qed-data, for this machine only
  qed add "alice pays bob 10"  add an event to it
  qed search alice             find it, with a proof that no match is missing`,
    'Run qed <command> --help for its subcommands and flags.',
  ].join('\n\n');
}

/** Runs a command to completion. Returns the exit code if it failed. */
export async function run(args: readonly string[], printError = console.error): Promise<number | undefined> {
  if (args.length === 1 && ['--help', '-h', 'help'].includes(args[0]!)) {
    console.log(formatHelp(await describeCommands()));
    return undefined;
  }
  const main = createParser(args).usage('$0 <command>').version(software).demandCommand(1);
  const selected = modules.filter(({ names }) => names.includes(args[0] ?? ''));
  // Suggesting a command needs all of them.
  await addModules(main, createProcessContext(), selected.length === 0 ? modules : selected);
  try {
    const state = { hasRun: false };
    const flags = await main.middleware(() => void (state.hasRun = true)).parseAsync();
    if (state.hasRun || isHelpRequested(args, flags)) return undefined;
    throw usage('the command was not run: an argument was taken for a request for help', {
      hint: 'Write a value as --flag=VALUE, and a file as ./FILE. For help, use --help.',
    });
  } catch (error) {
    return report(error, args, printError);
  }
}

/** yargs also prints the help for `--event --help` or a file named `help`. That is no success. */
function isHelpRequested(args: readonly string[], flags: Readonly<Record<string, unknown>>): boolean {
  const at = args.indexOf(flags['version'] === true ? '--version' : '--help');
  const [, previous] = /^--?(?:no-)?([^=]+)$/.exec(args[at - 1] ?? '') ?? [];
  return at >= 0 && (previous === undefined || typeof flags[previous] === 'boolean');
}

function report(
  error: unknown,
  [command = '']: readonly string[],
  printError: (...parts: unknown[]) => void,
): number {
  if (!(error instanceof QedError)) {
    printError('qed: internal error:', error);
    return EXIT_FAILED;
  }
  const isUsage = error.code === 'option-malformed';
  const hint = error.hint ?? (isUsage ? `See qed ${command} --help.` : undefined);
  printError(`qed: ${error.message}`);
  if (hint !== undefined) printError(`     ${hint}`);
  return isUsage ? EXIT_USAGE : EXIT_FAILED;
}
