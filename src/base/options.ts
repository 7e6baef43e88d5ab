// JavaScript callers are not type-checked. An ignored option, such as a misplaced `policy`, would
// skip a check that the caller relies on.
import { QedError } from './errors.ts';

/** The compiler keeps this equal to the keys of the type. */
export type OptionNames<Options> = Readonly<Record<keyof Options, true>>;

/** Returns the options. `subject` names the function or object that takes them. */
export function rejectUnknownOptions<Options extends object | undefined>(
  subject: string,
  options: Options,
  names: Readonly<Record<string, true>>,
): Options {
  const unknown = Object.keys(options ?? {}).find((name) => !Object.hasOwn(names, name));
  if (unknown === undefined) return options;
  throw new QedError('bad-request', `${subject}: unknown option ${JSON.stringify(unknown)}`, {
    hint: `The options are ${Object.keys(names).join(', ') || 'none'}.`,
  });
}

/** A value such as the string "false" would otherwise select the opposite behaviour. */
export function rejectNonBooleans<Options extends object>(
  subject: string,
  options: Options,
  names: readonly (keyof Options & string)[],
): void {
  const wrong = names.find((name) => options[name] !== undefined && typeof options[name] !== 'boolean');
  if (wrong !== undefined) throw new QedError('bad-request', `${subject}: "${wrong}" must be true or false`);
}
