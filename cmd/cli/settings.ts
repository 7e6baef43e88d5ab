// An option comes from the command line, else from an environment variable, else from the file in
// --config. For --http-addr, the variable is QED_HTTP_ADDR, and the file is {"http-addr": ":8800"}.
import { type Argv, type InferredOptionTypes, type Options } from 'yargs';
import { isObject } from '../../src/base/json.ts';
import { reasonOf } from '../../src/base/errors.ts';
import { readText, usage } from './flags.ts';

const PREFIX = 'QED_';

/** Adds options that are read from flags, the environment and --config. */
export function withSettings<Table extends Record<string, Options>>(
  command: Argv,
  table: Table,
): Argv<InferredOptionTypes<Table>> {
  // Declared first so that it appears first in the help.
  const options = command
    .group('help', 'Options:')
    .options(table)
    // Otherwise `--max-age $UNSET` would skip its check.
    .requiresArg(namesOfType(table, 'number'))
    .env(PREFIX)
    .config('config', 'JSON file with options', (path: string) => readSettings(path, '--config', table));
  // A variable may be meant for another command, so do not reject it as an unknown option.
  for (const name of foreignVariables(table)) options.option(name, { hidden: true });
  return options;
}

function namesOfType(table: Record<string, Options>, type: Options['type']): string[] {
  return Object.entries(table).flatMap(([name, option]) =>
    option.type === type ? [name].concat(option.alias ?? []) : [],
  );
}

/** Checks the flags and variables of a command, given the names of its boolean options. */
export function checkBooleans(args: readonly string[], names: readonly string[]): void {
  for (const arg of args) {
    const [, flag, value] = /^(--?[\w-]+)=(.*)$/s.exec(arg) ?? [];
    if (flag !== undefined) checkBoolean(names, flag.replace(/^-+/, ''), value, flag);
  }
  for (const [variable, value] of Object.entries(process.env))
    if (variable.startsWith(PREFIX))
      checkBoolean(names, variable.slice(PREFIX.length).toLowerCase(), value, variable);
}

/** yargs reads all text but `true` as false, so `--dry-run=1` would not be a dry run. */
function checkBoolean(names: readonly string[], name: string, value: unknown, source: string): void {
  const dashed = name.replace(/(?<=[a-z])[A-Z]/g, (one) => `-${one.toLowerCase()}`).replaceAll('_', '-');
  if (names.includes(dashed) && typeof value !== 'boolean' && value !== 'true' && value !== 'false')
    throw usage(`${source}: expected true or false`);
}

function foreignVariables(table: Record<string, Options>): string[] {
  return Object.keys(process.env)
    .filter((variable) => variable.startsWith(PREFIX))
    .map((variable) => variable.slice(PREFIX.length).toLowerCase().replaceAll('_', '-'))
    .filter((name) => name !== 'config' && !Object.hasOwn(table, name));
}

export function readSettings(
  path: string,
  flag = '--config',
  table: Record<string, Options> = {},
): Record<string, unknown> {
  const text = readText(path, flag);
  let settings: unknown;
  try {
    settings = JSON.parse(text);
  } catch (cause) {
    throw usage(`${flag}: ${path} is not JSON: ${reasonOf(cause)}`, { cause });
  }
  if (!isObject(settings)) throw usage(`${flag}: ${path} does not hold a JSON object`);
  for (const [name, value] of Object.entries(settings))
    checkBoolean(namesOfType(table, 'boolean'), name, value, `${flag}: ${name}`);
  return { ...settings };
}
