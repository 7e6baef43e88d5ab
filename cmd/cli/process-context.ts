// The process facilities that commands use, injectable for tests.
import { randomBytes } from 'node:crypto';
import { fstatSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import type { ClientOptions } from '../../src/client/client.ts';
import { QedError, reasonOf } from '../../src/core/base/errors.ts';
import { type VerdictStatus } from '../../src/core/base/verdict.ts';
import { EXIT_CLOSED_PIPE, EXIT_INCOMPLETE } from './exit-codes.ts';
import { LINE_WIDTH } from './text-width.ts';

/** Prints lines. If the text has a verdict line, `status` gives it a colour on a terminal. */
export type Print = (text: string, status?: VerdictStatus) => void;

/** What one run of a command can use. */
export interface ProcessContext extends Host {
  readonly out: Print;
  readonly err: Print;
  /** Releases a resource when the command ends, in reverse order of these calls. */
  readonly defer: (close: () => unknown) => void;
  /** Shows a progress bar on a terminal, until the next output. The default unit is events. */
  readonly progress: (done: number, of: number, unit?: string) => void;
}

export interface Host {
  readonly stdin: AsyncIterable<Uint8Array>;
  readonly isStdinTerminal: boolean;
  /** True if standard error goes to a terminal. */
  readonly isTerminal: boolean;
  /** The width of the terminal. Undefined if standard output is a pipe or a file. */
  readonly columns?: number | undefined;
  /** Whether each stream is a terminal with colours, which NO_COLOR turns off. */
  readonly hasColours?: Readonly<Record<'out' | 'err', boolean>> | undefined;
  /** Prints one or more lines, and adds a newline. */
  readonly out: (text: string) => void;
  readonly err: (text: string) => void;
  /** Resolves once buffered output is written. Absent if `out` has no buffer. */
  readonly flush?: () => Promise<void>;
  /** Sets the exit code without terminating the process. */
  readonly exit: (code: number) => void;
  /** Sets the process title, so that an API key in the arguments is not visible in `ps`. */
  readonly hideArguments: (title: string) => void;
  /** The XDG user configuration directory. */
  readonly configHome: string;
  readonly now: () => number;
  readonly random: (length: number) => Uint8Array;
  /** Replaces the HTTP transport and its timers in commands that verify a log. */
  readonly network?: Pick<ClientOptions, 'transport' | 'sleep' | 'now'> | undefined;
}

export function createProcessContext(): Host {
  // An empty or relative path would give each working directory its own heads.
  const configHome = process.env['XDG_CONFIG_HOME'] ?? '';
  return {
    stdin: process.stdin,
    isStdinTerminal: process.stdin.isTTY,
    isTerminal: process.stderr.isTTY,
    // A pseudo-terminal without a size reports 0.
    columns: process.stdout.isTTY ? process.stdout.columns || LINE_WIDTH : undefined,
    hasColours: {
      out: process.stdout.isTTY && process.stdout.hasColors(),
      err: process.stderr.isTTY && process.stderr.hasColors(),
    },
    out: (text) => print(process.stdout, text),
    err: (text) => print(process.stderr, text),
    flush: () =>
      new Promise((resolve, reject) => {
        process.stdout.write('', (error) => (error ? reject(error) : resolve()));
      }),
    exit(code) {
      process.exitCode = code;
    },
    hideArguments(title) {
      process.title = title;
    },
    configHome: isAbsolute(configHome) ? configHome : join(homedir(), '.config'),
    now: Date.now,
    random: (length) => randomBytes(length),
  };
}

/**
 * A signal that follows the first within this time is the same request. `npx` and `timeout` forward
 * a signal to their child, which has already received it as a member of their process group.
 */
const FORWARDED_MS = 1_000;

const STOP_SIGNALS: readonly NodeJS.Signals[] = ['SIGINT', 'SIGTERM'];

export interface StopOptions {
  /** The exit code if a later signal ends the process. */
  readonly forcedExitCode: number;
  /** The signals that ask to stop. Default: SIGINT and SIGTERM. */
  readonly signals?: readonly NodeJS.Signals[];
}

/**
 * Calls `stop` at the first signal, and exits immediately at a later one. Returns a function that
 * removes the listeners.
 */
export function onStopSignal(
  stop: () => void,
  { forcedExitCode, signals = STOP_SIGNALS }: StopOptions,
): () => void {
  let firstAt: number | undefined;
  function listener(): void {
    if (firstAt === undefined) {
      firstAt = performance.now();
      stop();
    } else if (performance.now() - firstAt >= FORWARDED_MS) process.exit(forcedExitCode);
  }
  for (const signal of signals) process.on(signal, listener);
  return () => {
    for (const signal of signals) process.off(signal, listener);
  };
}

/**
 * Turns Ctrl-C into an abort signal, so that the command can end in order. `message` is that of the
 * signal's reason. A later Ctrl-C exits immediately.
 */
export function interruption(context: Pick<ProcessContext, 'defer'>, message: string): AbortSignal {
  const controller = new AbortController();
  const interrupt = (): void => controller.abort(new QedError('busy', message));
  const signals = [...STOP_SIGNALS, 'SIGHUP' as const];
  context.defer(onStopSignal(interrupt, { signals, forcedExitCode: EXIT_INCOMPLETE }));
  return controller.signal;
}

function print(stream: NodeJS.WriteStream & { readonly fd: number }, text: string): void {
  if (!stream.listeners('error').includes(exitOnWriteError)) stream.on('error', exitOnWriteError);
  try {
    // The stream ignores a short write to a file, so a full disk would truncate it silently.
    if (fstatSync(stream.fd).isFile()) writeFileSync(stream.fd, `${text}\n`);
    else stream.write(`${text}\n`);
  } catch (error) {
    exitOnWriteError(error as NodeJS.ErrnoException);
  }
}

/** Lost output is "incomplete". EPIPE, as after `| head`, keeps any exit code that is set. */
function exitOnWriteError(error: NodeJS.ErrnoException): void {
  if (error.code === 'EPIPE') process.exit(process.exitCode ?? EXIT_CLOSED_PIPE);
  process.stderr.write(`qed: error: cannot write the output: ${reasonOf(error)}\n`);
  process.exit(process.exitCode || EXIT_INCOMPLETE);
}
