// Declares one-shot commands and maps their errors to messages and exit codes.
import { type ArgumentsCamelCase, type Argv, type InferredOptionTypes, type Options } from 'yargs';
import { checkFromError, decideVerdict, VERDICT_EXIT_CODES } from '../../src/base/verdict.ts';
import { QedError, type ErrorCode } from '../../src/base/errors.ts';
import { EXIT_USAGE } from './exit-codes.ts';
import { withSettings } from './settings.ts';
import { type ProcessContext } from './process-context.ts';

export interface Command<Table extends Record<string, Options>> {
  readonly command: string;
  readonly describe: string;
  readonly options: Table;
  readonly examples: readonly (readonly [string, string])[];
  readonly run: (
    flags: ArgumentsCamelCase<InferredOptionTypes<Table>>,
    context: ProcessContext,
  ) => Promise<void>;
  /** Declares positional arguments. */
  readonly positional?: (command: Argv) => Argv;
}

export function addCommand<Table extends Record<string, Options>>(
  parent: Argv,
  { command, describe, options, examples, run, positional = (same) => same }: Command<Table>,
  context: ProcessContext,
): Argv {
  return parent.command(
    command,
    describe,
    // These commands use --version for a version of the log.
    (argv) =>
      withSettings(
        positional(argv.version(false)).example(examples.map(([line, why]) => [line, why])),
        options,
      ),
    (flags) => run(flags, context).catch((error: unknown) => reportError(error, flags, context)),
  );
}

export function commandAdder<Table extends Record<string, Options>>(command: Command<Table>) {
  return (parent: Argv, context: ProcessContext): Argv => addCommand(parent, command, context);
}

interface Invocation {
  /** The command path, such as `client`, `add`. */
  readonly _: readonly (string | number)[];
  readonly json?: unknown;
  readonly forget?: unknown;
}

/** Prints an error, and exits with the code of its verdict. */
export function reportError(
  thrown: unknown,
  { _: words, json, forget }: Invocation,
  context: ProcessContext,
): void {
  const error =
    thrown instanceof QedError
      ? thrown
      : new QedError('bug', `internal error: ${String(thrown)}`, { cause: thrown });
  const { code, kind, message } = error;
  const name = words.join(' ');
  const verdict = decideVerdict([name], [checkFromError(name, error)]);
  const [isRejected, isUsage] = [verdict.status === 'failed', code === 'option-malformed'];
  context.exit(isUsage ? EXIT_USAGE : VERDICT_EXIT_CODES[verdict.status]);
  const hint =
    error.hint ?? hintFor(code, forget !== undefined) ?? (isUsage ? `See qed ${name} --help.` : undefined);
  if (json === true) {
    context.out(formatJson({ verified: false, verdict, error: { code, kind, message, hint } }));
    return;
  }
  context.err(`${isRejected ? 'Verify: KO' : 'qed: error'}: ${message} (${code})`);
  if (hint !== undefined) context.err(`     ${hint}`);
}

/** CLI hints for errors that carry none. Only commands that store heads have --forget. */
function hintFor(code: ErrorCode, hasForget: boolean): string | undefined {
  if (code === 'note-unsigned') return 'The vkey does not match this log. Contact the log operator.';
  if (code !== 'head-rollback') return undefined;
  const forget = ' If the log was recreated on purpose, clear the saved head with --forget.';
  return `Contact the log operator.${hasForget ? forget : ''}`;
}

export function formatJson(json: unknown): string {
  return JSON.stringify(json, null, 2);
}

export function print(context: ProcessContext, isJson: boolean, json: unknown, text: string): void {
  context.out(isJson ? formatJson(json) : text);
}
