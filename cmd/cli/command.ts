// Declares commands as data, runs them, and maps their errors to messages and exit codes.
import { type Argv, type InferredOptionTypes, type Options } from 'yargs';
import {
  checkFromError,
  decideVerdict,
  VERDICT_EXIT_CODES,
  type VerdictStatus,
} from '../../src/core/base/verdict.ts';
import { QedError, type ErrorCode } from '../../src/core/base/errors.ts';
import { escapeControls } from './escape-controls.ts';
import { EXIT_USAGE } from './exit-codes.ts';
import { withSettings, withSources } from './settings.ts';
import { type ProcessContext, type Host, type Print } from './process-context.ts';
import { Cleanup } from '../../src/core/base/cleanup.ts';
import { withProgressBar } from './progress-bar.ts';

/** A command, or a group of subcommands. */
export interface CommandNode {
  /** The name and the positional arguments, in the syntax of yargs. `$0` is a group's default. */
  readonly command: string;
  readonly describe: string;
  /** Includes the positional arguments. Those of a group may precede its subcommand. */
  readonly options?: Record<string, Options>;
  readonly examples?: [line: string, description: string][];
  readonly epilogue?: string;
  readonly commands?: readonly CommandNode[];
  /** False for servers and local tools, whose errors exit with code 1 instead of a verdict. */
  readonly hasVerdict?: false;
  readonly run?: (flags: never, context: ProcessContext) => Promise<void> | void;
}

export interface Command<Table extends Record<string, Options>> extends CommandNode {
  readonly options: Table;
  readonly run: (flags: InferredOptionTypes<Table>, context: ProcessContext) => Promise<void> | void;
}

export function positionalsOf({ command }: CommandNode): string[] {
  return command.match(/(?<=[<[])\w+/g) ?? [];
}

export function addCommand(parent: Argv, node: CommandNode, host: Host): Argv {
  const { options, examples = [], epilogue, commands = [], run } = node;

  function build(argv: Argv): void {
    // Commands use --version for a version of the log.
    argv.version(false).example(examples).group(positionalsOf(node), 'Positionals:');
    if (epilogue !== undefined) argv.epilogue(epilogue);
    for (const child of commands) addCommand(argv, child, host);
    if (run && options) withSettings(argv, options);
    if (!run && !commands.some(({ command }) => command === '$0'))
      argv.options(options ?? {}).demandCommand(1);
  }

  return parent.command(
    node.command,
    node.describe,
    build,
    run && ((flags) => execute(parent, node, flags, host)),
  );
}

async function execute(
  parser: Argv,
  { run, hasVerdict }: CommandNode,
  flags: Invocation,
  host: Host,
): Promise<void> {
  const { defer, close } = new Cleanup();
  const context = withProgressBar({
    ...host,
    defer,
    out: printerOf(host, 'out'),
    err: printerOf(host, 'err'),
  });
  host.hideArguments(`qed ${flags._.join(' ')}`);
  try {
    await Promise.resolve()
      .then(() => run?.(flags as never, context))
      .finally(close);
  } catch (thrown) {
    const error = withSources(parser, thrown);
    if (hasVerdict === false) throw error;
    reportError(error, flags, context);
  }
}

interface Invocation {
  /** The command path, such as `client`, `add`. */
  readonly _: readonly (string | number)[];
  readonly json?: unknown;
  readonly forget?: unknown;
}

/** What follows `Verify:` in a verdict line. */
export const STATUS_WORDS = {
  verified: 'OK',
  partial: 'PARTIAL',
  failed: 'FAILED',
  incomplete: 'INCOMPLETE (could not verify)',
} as const;

/** The ANSI codes of green, blue, red and yellow, which are also the colours of the badges. */
const STATUS_COLOURS = { verified: 32, partial: 94, failed: 31, incomplete: 33 } as const;

/** The caller names the verdict, so that a payload that imitates a verdict line gets no colour. */
function printerOf(host: Host, stream: 'out' | 'err'): Print {
  return (text, status) => {
    const escaped = escapeControls(text);
    host[stream](status && host.hasColours?.[stream] ? colourVerdict(escaped, status) : escaped);
  };
}

function colourVerdict(text: string, status: VerdictStatus): string {
  const words = `Verify: ${STATUS_WORDS[status]}`;
  const coloured = `\x1b[1;${STATUS_COLOURS[status]}m${words}\x1b[0m`;
  return text
    .split('\n')
    .map((line) => (line.startsWith(words) ? coloured + line.slice(words.length) : line))
    .join('\n');
}

/** Prints an error, and exits with the code of its verdict. */
function reportError(thrown: unknown, { _: words, json, forget }: Invocation, context: ProcessContext): void {
  const error =
    thrown instanceof QedError
      ? thrown
      : new QedError('bug', `internal error: ${String(thrown)}`, { cause: thrown });
  const { code, kind, message } = error;
  const name = words.join(' ');
  const verdict = decideVerdict([name], [checkFromError(name, error)]);
  const isRejected = verdict.status === 'failed';
  const isUsage = code === 'option-malformed';
  context.exit(isUsage ? EXIT_USAGE : VERDICT_EXIT_CODES[verdict.status]);
  const hint =
    error.hint ?? hintFor(code, forget !== undefined) ?? (isUsage ? `See qed ${name} --help.` : undefined);
  if (json === true) {
    context.out(formatJson({ verified: false, verdict, error: { code, kind, message, hint } }));
    return;
  }
  context.err(
    `${isRejected ? `Verify: ${STATUS_WORDS.failed}` : 'qed: error'}: ${message} (${code})`,
    verdict.status,
  );
  if (hint !== undefined) context.err(`     ${hint}`);
}

/** Keeps the head of a served archive apart from the newer one of its log. */
export const ARCHIVE_HEADS = '--heads archive-heads.json';

/** CLI hints for errors that carry none. Only commands that store heads have --forget. */
function hintFor(code: ErrorCode, hasForget: boolean): string | undefined {
  if (code === 'note-unsigned') return 'The vkey does not match this log. Contact the log operator.';
  if (code === 'payload-mismatch' || code === 'chain-broken')
    return 'Do not trust this result. Report it to the log operator and your auditor.';
  if (code !== 'head-rollback') return undefined;
  if (!hasForget) return 'Contact the log operator.';
  // Only the user knows which case applies: a rolled-back log could claim to be an archive.
  return [
    'Contact the log operator. If the log was recreated on purpose, clear the saved head with --forget.',
    `If the endpoint is your own qed archive serve, which lags behind the log, give it its own stored head: qed search -e URL --trust FILE ${ARCHIVE_HEADS}`,
  ].join(' ');
}

export function formatJson(json: unknown): string {
  return JSON.stringify(json, null, 2);
}

export function print(
  context: ProcessContext,
  isJson: boolean,
  json: unknown,
  text: string,
  status?: VerdictStatus,
): void {
  context.out(isJson ? formatJson(json) : text, status);
}
