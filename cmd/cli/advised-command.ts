// Writes a command to paste, with the user's own flags, so that it reaches the same log.
import { type Options } from 'yargs';
import { shellQuote } from '../../src/core/crypto/private-key.ts';
import { visible } from '../client/print-events.ts';
import { variableOf } from './settings.ts';

/** Advice may end up in a log, so it names the variables of these instead of their values. */
const SECRETS = ['api-key', 'tenant-key'];

type Value = string | number | boolean | readonly string[] | undefined;

/** Empty if the default or the environment gives this value. */
function flagWords(name: string, option: Options, value: Value): readonly string[] {
  const inherited = [name, option.alias ?? []].flat().map((one) => process.env[variableOf(one)]);
  const implied = inherited.find((one) => one !== undefined) ?? (option.default as Value);
  if (value === undefined || String(value) === implied?.toString()) return [];
  const isTrustText = name === 'trust' && String(value).includes('\n');
  if (SECRETS.includes(name) || isTrustText) return [`--${name} "$${variableOf(name)}"`];
  if (typeof value === 'boolean') return [value ? `--${name}` : `--no-${name}`];
  return [value]
    .flat()
    .map(String)
    .map((one) => `--${name}${one.startsWith('-') ? '=' : ' '}${shellQuote(one)}`);
}

/**
 * Formats a command as an indented line: `words`, which must be quoted, and then the flags that
 * `options` has.
 */
export function advisedCommand(
  words: readonly string[],
  options: Readonly<Record<string, Options>>,
  flags: object,
): string {
  // Repeating --forget would discard the head that this run has stored.
  const values: Readonly<Record<string, Value>> = { ...flags, forget: undefined };
  const given = Object.entries<Options>({ ...options, config: {} })
    .filter(([name]) => values['config'] === undefined || !SECRETS.includes(name))
    .flatMap(([name, option]) => flagWords(name, option, values[name]));
  return visible(['  qed', ...words, ...given].join(' '));
}
