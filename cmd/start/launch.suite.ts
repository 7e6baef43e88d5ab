// Runs qed start as a child process, in the fixture of start.suite.ts.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { programPath } from '../../testutils/e2e/harness/programs.ts';
import { children, directory } from './start.suite.ts';

interface Running {
  readonly child: ChildProcess;
  /** The rows of the banner on standard output, by name. */
  readonly banner: ReadonlyMap<string, string>;
  readonly errors: () => string;
  readonly exit: Promise<number | null>;
}

export function launch(
  args: readonly string[],
  env: Record<string, string> = {},
): Running & { greeted: Promise<void> } {
  const child = spawn(process.execPath, [programPath('qed'), ...args], {
    cwd: resolve('.'),
    env: { PATH: process.env['PATH'], ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  children.push(child);
  const banner = new Map<string, string>();
  let errors = '';
  child.stderr.on('data', (data: Buffer) => (errors += data.toString()));
  const greeted = new Promise<void>((resolve) => {
    createInterface({ input: child.stdout }).on('line', (line) => {
      const [, name, value] = /^ {2}(\w+) {2,}(\S+)/.exec(line) ?? [];
      if (name !== undefined && value !== undefined) banner.set(name, value);
      if (/^(?:Try next|Reason:)/.test(line)) resolve();
    });
    child.once('exit', () => resolve());
  });
  const exit = once(child, 'exit').then(([code]: (number | null)[]) => code ?? null);
  return { child, banner, errors: () => errors, exit, greeted };
}

export async function start(
  args: readonly string[] = [],
  env: Record<string, string> = {},
): Promise<Running> {
  const ports = ['http', 'mgmt', 'metrics', 'raft', 'gossip'].map((name) => `--${name}-addr=127.0.0.1:0`);
  const running = launch(['start', '-p', join(directory, 'data'), ...ports, ...args], env);
  await running.greeted;
  if (!running.banner.has('api'))
    throw new Error(
      `qed start exited (${running.child.signalCode ?? running.child.exitCode}): ${running.errors()}`,
    );
  return running;
}
