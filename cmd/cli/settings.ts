// An option comes from the command line, else from an environment variable, else from the file in
// --config. For --http-addr, the variable is QED_HTTP_ADDR, and the file is {"http-addr": ":8800"}.
import { type Arguments, type Argv, type InferredOptionTypes, type Options } from 'yargs';
import { isObject } from '../../src/core/base/json.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { readText, splitList, usage } from './flags.ts';

export const PREFIX = 'QED_';
export const configOption = { describe: 'JSON file with options' };

/** Adds options that are read from flags, the environment and --config. */
export function withSettings<Table extends Record<string, Options>>(
  command: Argv,
  table: Table,
): Argv<InferredOptionTypes<Table>> {
  const scalars = Object.fromEntries(Object.entries(table).filter(([, { array }]) => !array));
  // Declared first so that it appears first in the help.
  const options = command
    .group('help', 'Options:')
    .options(table)
    // Otherwise `--max-age $UNSET` would skip its check, and `--event='"a"'` lose its quotes.
    .requiresArg([...namesOfType(table, 'number'), ...namesOfType(scalars, 'string')])
    .env(PREFIX)
    .config('config', configOption.describe, (path: string) => {
      const settings = readSettings(path, table);
      recordInputs(command, { file: { path, settings } });
      return settings;
    });
  recordInputs(command, { table });
  // A variable may be meant for another command, so do not reject it as an unknown option.
  for (const name of foreignVariables(table)) options.option(name, { hidden: true });
  return options;
}

function namesOfType(table: Record<string, Options>, type: Options['type']): string[] {
  return Object.entries(table).flatMap(([name, option]) =>
    option.type === type ? [name].concat(option.alias ?? []) : [],
  );
}

/** The names and aliases of a command's options, by type. */
export type TypedNames = Readonly<Record<'boolean' | 'number', readonly string[]>>;

/** Checks the text of flags and variables, which yargs discards when it converts them. */
export function checkValues(args: readonly string[], names: TypedNames): void {
  // yargs would ignore the rest, so `import -- FILE` would succeed without reading the file.
  if (args.includes('--')) throw usage('-- is not supported', { hint: 'Write --flag=-value or ./-file.' });
  for (const [at, arg] of args.entries()) {
    const [, flag, name = '', inline] = /^(--?([\w-]+))(?:=(.*))?$/s.exec(arg) ?? [];
    // yargs would read it as 0.
    if (name.startsWith('no-') && names.number.includes(name.slice(3)))
      throw usage(`${arg}: only a switch can be negated`);
    const value = inline ?? (args[at + 1]?.trim() === '' ? '' : undefined);
    if (flag !== undefined && value !== undefined) checkValue(names, name, value, flag);
  }
  for (const [variable, value] of Object.entries(process.env))
    if (variable.startsWith(PREFIX))
      checkValue(names, variable.slice(PREFIX.length).toLowerCase(), value, variable);
}

/**
 * Rejects several values for an option that takes one. yargs turns them into a list, except that
 * it reads `--version 5 --version 1` as 6, so the arguments are counted too.
 */
export function checkNotRepeated(
  args: readonly string[],
  flags: Readonly<Record<string, unknown>>,
  names: readonly string[],
  aliases: Readonly<Record<string, readonly string[]>>,
): void {
  const given = args.map((arg) => toDashed(/^--?([\w-]+)(?:=|$)/.exec(arg)?.[1] ?? ''));
  const variables = variableNames();
  for (const name of names) {
    const spellings = [name, ...(aliases[name] ?? [])].map(toDashed);
    // yargs would silently choose between QED_TRUST and QED_VKEY.
    const [kept, ...others] = [...new Set(spellings)]
      .filter((one) => variables.includes(one))
      .map(variableOf);
    if (others.length > 0)
      throw usage(`${[kept, ...others].join(' and ')} are the same setting`, {
        hint: `Unset ${others.join(' and ')}.`,
      });
    if (Array.isArray(flags[name]) || given.filter((one) => spellings.includes(one)).length > 1)
      throw usage(`--${name} is given more than once`);
  }
}

/**
 * These variables describe a new log to qed start. Without this exception, `retention set --hold`
 * in a node's environment would also bring back the lifetime that the log began with.
 */
export function ignoreNewLogVariables(args: readonly string[], flags: Arguments): void {
  if (flags._[0] !== 'retention' && flags._[0] !== 'rules') return;
  for (const name of ['preset', 'lifetime', 'minimum-age']) {
    const isFlag = args.some((arg) => toDashed(arg.split('=')[0]!) === `--${name}`);
    if (!isFlag && variableOf(name) in process.env) flags[name] = undefined;
  }
}

export function variableOf(name: string): string {
  return PREFIX + name.toUpperCase().replaceAll('-', '_');
}

export function optionOf(variable: string): string {
  return variable.slice(PREFIX.length).toLowerCase().replaceAll('_', '-');
}

export function toDashed(name: string): string {
  return name.replace(/(?<=[a-z])[A-Z]/g, (one) => `-${one.toLowerCase()}`).replaceAll('_', '-');
}

/** yargs would read `--dry-run=1` as false, and `--version ""` as 0. */
function checkValue(names: TypedNames, name: string, value: unknown, source: string): void {
  const dashed = toDashed(name);
  if (Array.isArray(value) && value.length === 0) throw usage(`${source} is empty`);
  if (names.boolean.includes(dashed) && typeof value !== 'boolean' && value !== 'true' && value !== 'false')
    throw usage(`${source}: expected true or false`);
  // Refuse a setting named no-<flag>, which would otherwise be ignored like a variable of another
  // command.
  if (dashed.startsWith('no-') && names.boolean.includes(dashed.slice(3)))
    throw usage(`${source}: not supported; set ${dashed.slice(3)} to true or false`);
  const isNumeric = typeof value === 'number' || (typeof value === 'string' && value.trim() !== '');
  if (names.number.includes(dashed) && !isNumeric) throw usage(`${source}: expected a number`);
}

/**
 * Rejects text options without content, whatever their source, so that an unset shell variable
 * cannot select a default or disable a check. `--endpoint "$A,$B"` leaves only a comma.
 */
export function checkNotEmpty(
  flags: Readonly<Record<string, unknown>>,
  names: readonly string[],
  positionals: readonly string[],
): void {
  for (const name of names) {
    for (const value of [flags[name]].flat()) {
      if (value === false) throw usage(`--${name}: only a switch can be negated`);
      // An event can be any text, and has --allow-empty.
      const isBlank = typeof value === 'string' && /^[\s,]*$/.test(value) && name !== 'event';
      if (!isBlank && value !== null) continue;
      const variable = variableOf(name);
      const argument = positionals.includes(name) ? `<${name}>` : `--${name}`;
      throw usage(`${process.env[variable] === value ? variable : argument} is empty`);
    }
  }
}

function foreignVariables(table: Record<string, Options>): string[] {
  const own = Object.entries(table).flatMap(([name, { alias = [] }]) => [name].concat(alias));
  return variableNames().filter((name) => name !== 'config' && !own.includes(name));
}

function variableNames(): string[] {
  return Object.keys(process.env)
    .filter((variable) => variable.startsWith(PREFIX))
    .map(optionOf);
}

export function readSettings(path: string, table: Record<string, Options> = {}): Record<string, unknown> {
  const flag = '--config';
  const text = readText(path, flag);
  let settings: unknown;
  try {
    settings = JSON.parse(text);
  } catch (cause) {
    throw usage(`${flag}: ${path} is not JSON: ${reasonOf(cause)}`, { cause });
  }
  if (!isObject(settings)) throw usage(`${flag}: ${path} does not hold a JSON object`);
  const names = { boolean: namesOfType(table, 'boolean'), number: namesOfType(table, 'number') };
  for (const [name, value] of Object.entries(settings)) checkValue(names, name, value, `${path}: ${name}`);
  return { ...settings };
}

/** What a parser has read. yargs merges all sources, and forgets which one had each value. */
interface Inputs {
  readonly args?: readonly string[];
  readonly table?: Readonly<Record<string, Options>>;
  readonly file?: { readonly path: string; readonly settings: Readonly<Record<string, unknown>> };
}

const inputsOf = new WeakMap<Argv, Inputs>();

export function recordInputs(parser: Argv, inputs: Inputs): void {
  inputsOf.set(parser, { ...inputsOf.get(parser), ...inputs });
}

/**
 * Adds the variable or file that has set each flag which an error names, so that commands can speak
 * only of flags. Invalid input that names no flag is matched by the value that it quotes.
 */
export function withSources<Thrown>(parser: Argv, error: Thrown): Thrown | QedError {
  if (!(error instanceof QedError)) return error;
  const { code, kind, message, hint, cause } = error;
  const words = message.split(/[\s"]+/).map((word) => word.replace(/[:;,]$/, ''));
  const flags = message.match(/(?<=--)[\w-]+/g)?.map(optionName) ?? [];
  // A server that refuses a key cannot know how the client was given it.
  if (code === 'unauthorized') flags.push('api-key');
  // A plain word counts only in quotes, because QED_LOG=error is not the subject of every "error".
  const mentions = (text: string): boolean =>
    message.includes(JSON.stringify(text)) || (/\W/.test(text) && words.includes(text));
  const isQuoted = (value: unknown): boolean =>
    kind === 'caller' && flags.length === 0 && splitList([value].flat().map(String)).some(mentions);
  const notes = settingsOf(inputsOf.get(parser) ?? {})
    .filter(({ names, value }) => names.some((name) => flags.includes(name)) || isQuoted(value))
    .filter(({ source }) => !words.includes(source))
    .map(({ names, source }) => `--${names[0]!} comes from ${source}`);
  return notes.length === 0 ? error : new QedError(code, [message, ...notes].join('; '), { hint, cause });
}

const optionName = (flag: string): string => toDashed(flag).replace(/^no-/, '');

interface Setting {
  /** The option's name, and then its aliases. */
  readonly names: readonly string[];
  /** The name of a variable, or the path of a file. */
  readonly source: string;
  readonly value: unknown;
}

/** The settings in effect that are not on the command line. */
function settingsOf({ args = [], table = {}, file }: Inputs): Setting[] {
  const typed = args.flatMap((arg) => {
    const [, long, letters = ''] = /^-(?:-([\w-]+)|([a-z]+))/i.exec(arg) ?? [];
    return long === undefined ? letters.split('') : [optionName(long)];
  });
  const inFile = new Map(Object.entries(file?.settings ?? {}).map(([key, value]) => [toDashed(key), value]));
  const declared = Object.entries(table).map(([name, { alias = [] }]) => [name].concat(alias));
  const unknown = [...inFile.keys()].filter((key) => !declared.some((names) => names.includes(key)));
  return [['config'], ...declared, ...unknown.map((key) => [key])].flatMap((names): Setting[] => {
    if (names.some((name) => typed.includes(name))) return [];
    const variable = names.map(variableOf).find((one) => process.env[one] !== undefined);
    if (variable !== undefined) return [{ names, source: variable, value: process.env[variable] }];
    const key = names.find((name) => inFile.has(name));
    return file && key !== undefined ? [{ names, source: file.path, value: inFile.get(key) }] : [];
  });
}
