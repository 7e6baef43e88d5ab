// Spawns qed programs for integration tests and benchmarks, and kills leftover processes.
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { programArgs, type ProgramName } from './programs.ts';
import { withTempDir } from '../../fixtures/temp.ts';
import { found, until } from '../../fixtures/wait-until.ts';

export interface RunningProcess {
  readonly pid: number;
  /** Everything that it has printed so far, on both streams. */
  readonly output: () => string;
  /** What the process has printed so far on standard output. */
  readonly stdout: () => string;
  /**
   * Waits until the output matches every pattern, and returns each first capture group. Rejects if
   * the process exits first.
   */
  readonly waitForOutput: (...patterns: readonly RegExp[]) => Promise<readonly string[]>;
  /** Resolves when the process has ended. */
  readonly kill: (signal: 'SIGKILL' | 'SIGTERM') => Promise<void>;
  /** Resolves with the exit code, or with undefined if a signal has ended the process. */
  readonly ended: Promise<number | undefined>;
  readonly isRunning: () => boolean;
  /** Undefined while it runs, and also if a signal has ended it. */
  readonly exitCode: () => number | undefined;
}

export interface StartOptions {
  readonly program?: ProgramName;
  /** The path of a script in JavaScript, to run it instead. */
  readonly script?: string;
  /** An external program, to run it instead. */
  readonly executable?: string | undefined;
  /** Extra environment variables. The parent's QED_* variables are never inherited. */
  readonly env?: Readonly<Record<string, string>>;
  readonly stdin?: string;
  /** Receives each stdout and stderr line. Disables buffering, so `output` stays empty. */
  readonly onLine?: (line: string) => void;
}

export interface Processes {
  /** Starts `qed`, or another program. The words of a command line are separated by spaces. */
  readonly start: (commandLine: string | readonly string[], options?: StartOptions) => RunningProcess;
  readonly killAll: () => Promise<void>;
  /** Like `withTempDir`, but kills all processes first: their writes would fail the removal. */
  readonly withDirectory: <Result>(work: (path: string) => Promise<Result>) => Promise<Result>;
  /** What all processes have printed, for the message of a failed test. */
  readonly outputs: () => string;
}

export function qedProcesses(): Processes {
  const started: RunningProcess[] = [];
  const environment = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !name.startsWith('QED_')),
  );
  async function killAll(): Promise<void> {
    await Promise.all(started.splice(0).map((one) => one.kill('SIGKILL')));
  }
  return {
    start(commandLine, { program = 'qed', script, executable, env = {}, stdin, onLine } = {}) {
      const words = typeof commandLine === 'string' ? commandLine.trim().split(/\s+/) : commandLine;
      const nodeArgs = () => (script === undefined ? programArgs(program) : [script]);
      const args = executable === undefined ? [...nodeArgs(), ...words] : words;
      const child = spawn(executable ?? process.execPath, args, { env: { ...environment, ...env } });
      // A process that ends early does not read its input.
      child.stdin.on('error', () => undefined).end(stdin);
      const one = follow(child, onLine);
      started.push(one);
      return one;
    },
    outputs: () => started.map((one) => one.output()).join('\n---\n'),
    killAll,
    withDirectory: (work) => withTempDir((path) => work(path).finally(killAll)),
  };
}

/**
 * Runs `work` with a temporary directory and process set, and cleans up both, also on SIGINT or
 * SIGTERM. Errors include the process output.
 */
export async function withProcesses<Result>(
  work: (processes: Processes, directory: string) => Promise<Result>,
): Promise<Result> {
  const directory = mkdtempSync(join(tmpdir(), 'qed-processes-'));
  const processes = qedProcesses();
  async function clean(): Promise<void> {
    await processes.killAll();
    rmSync(directory, { recursive: true, force: true });
  }
  const abandon = (): void => void clean().then(() => process.exit(1));
  process.once('SIGINT', abandon).once('SIGTERM', abandon);
  try {
    return await work(processes, directory);
  } catch (error) {
    throw new Error(`${String(error)}\n${processes.outputs()}`, { cause: error });
  } finally {
    process.off('SIGINT', abandon).off('SIGTERM', abandon);
    await clean();
  }
}

function follow(child: ChildProcessWithoutNullStreams, onLine: StartOptions['onLine']): RunningProcess {
  let output = '';
  let stdout = '';
  let isRunning = true;
  let exitCode: number | undefined;
  const ended = new Promise<number | undefined>((resolve) => {
    child.on('close', (code) => {
      isRunning = false;
      exitCode = code ?? undefined;
      resolve(exitCode);
    });
  });
  if (onLine) {
    for (const input of [child.stdout, child.stderr]) createInterface({ input }).on('line', onLine);
  } else {
    child.stdout.on('data', (part: Buffer) => (stdout += part.toString()));
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (part: Buffer) => (output += part.toString()));
  }
  return {
    pid: child.pid ?? 0,
    output: () => output,
    stdout: () => stdout,
    waitForOutput: (...patterns) =>
      found(`the process prints ${patterns.join(' and ')}`, () => {
        const matches = patterns.flatMap((pattern) => pattern.exec(output)?.[1] ?? []);
        if (matches.length === patterns.length) return matches;
        if (!isRunning) throw new Error(`the process exited with ${String(exitCode)}: ${output}`);
        return undefined;
      }),
    ended,
    isRunning: () => isRunning,
    exitCode: () => exitCode,
    async kill(signal) {
      child.kill(signal);
      await ended;
    },
  };
}

/** Polls the URL until its JSON response satisfies the predicate. */
export async function waitForResponse(
  url: string,
  isWanted: (json: unknown) => boolean = () => true,
  deadlineMs?: number,
): Promise<void> {
  const poll = async (): Promise<boolean> => {
    try {
      const response = await fetch(url, { signal: AbortSignal.timeout(10_000) });
      return response.ok && isWanted(await response.json());
    } catch {
      return false;
    }
  };
  await until(`${url} returns the expected response`, poll, deadlineMs);
}
