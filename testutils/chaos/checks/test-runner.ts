// Runs test files in a child process, with at most one check switched off.
import { fork, type ChildProcess } from 'node:child_process';
import { join } from 'node:path';
import { ROOT } from './scope.ts';

export interface Job {
  /** The absolute path of a test file. It runs until its first failure. */
  readonly file: string;
  /** The positions of the tests to run. By default, all. */
  readonly tests?: readonly number[];
  /** The id of the check to switch off. */
  readonly off?: string;
  readonly timeoutMs: number;
}

/** A check was about to refuse. */
export interface Trigger {
  readonly id: string;
  /** The position of the running test, if any. */
  readonly test?: number;
}

export interface Run {
  readonly file: string;
  /** Undefined if the tests passed. */
  readonly failure: string | undefined;
  readonly triggers: readonly Trigger[];
  /** The duration of each test, by position. */
  readonly testMs: readonly number[];
  readonly ms: number;
}

const ERROR_CHARS_MAX = 2000;

export const TIMED_OUT = 'the tests did not end in time';

type Message =
  | ({ readonly kind: 'trigger' } & Trigger)
  | { readonly kind: 'test'; readonly test: number; readonly ms: number }
  | { readonly kind: 'end'; readonly failure?: string; readonly isReusable: boolean };

/** Takes one job at a time. */
export class TestRunner {
  #child: ChildProcess | undefined;
  /** The end of what the process has written to standard error. */
  #errors = '';

  run(job: Job): Promise<Run> {
    const child = (this.#child ??= this.#start());
    const began = performance.now();
    const triggers: Trigger[] = [];
    const testMs: number[] = [];
    return new Promise((resolve) => {
      const timer = setTimeout(() => end(TIMED_OUT, false), job.timeoutMs);
      const onExit = (): void => end(`the tests crashed: ${this.#errors}`, false);
      const onMessage = (message: Message): void => {
        if (message.kind === 'trigger') triggers.push(message);
        else if (message.kind === 'test') testMs[message.test] = message.ms;
        else end(message.failure, message.isReusable);
      };
      const end = (failure: string | undefined, isReusable: boolean): void => {
        clearTimeout(timer);
        child.off('exit', onExit).off('message', onMessage);
        if (!isReusable) this.stop();
        resolve({ file: job.file, failure, triggers, testMs, ms: performance.now() - began });
      };
      child.on('exit', onExit).on('message', onMessage).send(job);
    });
  }

  /** The process leads a group, so that `stop` also ends what its tests have started. */
  #start(): ChildProcess {
    const child = fork(join(import.meta.dirname, 'worker.js'), {
      cwd: ROOT,
      execArgv: [],
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
      detached: true,
    });
    child.stderr!.setEncoding('utf8').on('data', (text: string) => {
      this.#errors = (this.#errors + text).slice(-ERROR_CHARS_MAX);
    });
    return child;
  }

  /** The next job starts a new process. */
  stop(): void {
    try {
      if (this.#child?.pid) process.kill(-this.#child.pid, 'SIGKILL');
    } catch {
      // The whole group has already exited.
    }
    this.#child = undefined;
  }
}
