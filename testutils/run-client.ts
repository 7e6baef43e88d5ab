// Runs a command of `qed client` in this process, and returns what a shell would see of it.
import { type Argv } from 'yargs';
import { addClient } from '../cmd/client.ts';
import { type World } from '../cmd/cli/world.ts';
import { EXIT_USAGE } from '../cmd/cli/exit.ts';
import { createParser } from '../cmd/cli/parser.ts';
import { QedError } from '../src/errors.ts';

export interface Ran {
  readonly out: string;
  readonly err: string;
  readonly exitCode: number;
}

export interface RunOptions {
  readonly stdin?: Uint8Array | undefined;
  readonly configHome?: string;
  readonly now?: () => number;
  readonly network?: World['network'];
}

export function runClient(args: readonly string[]): Promise<Ran> {
  return runCommand(addClient, ['client', ...args]);
}

export async function runCommand(
  add: (main: Argv, world: World) => Argv,
  args: readonly string[],
  options: RunOptions = {},
): Promise<Ran> {
  let [out, err, exitCode] = ['', '', 0];
  const world: World = {
    stdin: streamOf(options.stdin ?? new Uint8Array(0)),
    isStdinTerminal: options.stdin === undefined,
    isTerminal: false,
    out: (text) => void (out += `${text}\n`),
    err: (text) => void (err += `${text}\n`),
    exit: (code) => void (exitCode = code),
    hideArguments: () => undefined,
    configHome: options.configHome ?? '/nonexistent',
    now: options.now ?? Date.now,
    network: options.network,
    random: (length) => crypto.getRandomValues(new Uint8Array(length)),
  };
  try {
    await add(createParser(args), world).parseAsync();
  } catch (error) {
    if (!(error instanceof QedError)) throw error;
    world.err(`qed: ${error.message}`);
    if (error.hint !== undefined) world.err(`     ${error.hint}`);
    world.exit(EXIT_USAGE);
  }
  return { out, err, exitCode };
}

async function* streamOf(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  await Promise.resolve();
  yield bytes;
}
