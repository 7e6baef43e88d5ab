// Runs qed start as a child process, and other command lines in this one.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { setFlagsFromString } from 'node:v8';
import { captureOutput } from '../../testutils/fixtures/capture-output.ts';
import { programPath } from '../../testutils/e2e/harness/programs.ts';
import { run as main } from '../main.ts';

/** The temporary directory of the current test. */
export let directory = '';
const children: ChildProcess[] = [];

/** Gives each test a directory, and stops its processes afterwards. */
export function useStartFixture(): void {
  beforeEach(() => (directory = mkdtempSync(join(tmpdir(), 'qed-start-'))));
  afterEach(async () => {
    for (const child of children.splice(0)) {
      if (child.exitCode !== null || child.signalCode !== null) continue;
      child.kill('SIGKILL');
      await once(child, 'exit');
    }
    rmSync(directory, { recursive: true, force: true });
  });
}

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

/** Runs a command line that starts no server in this process, because that is faster. */
export async function runHere(
  args: readonly string[],
  env: Record<string, string> = {},
): Promise<{ code: number; errors: string }> {
  const lines: string[] = [];
  const before = { ...process.env };
  Object.assign(process.env, env);
  const title = process.title;
  const umask = process.umask(0o022);
  const signals = (['SIGHUP', 'SIGINT', 'SIGTERM'] as const).map(
    (name) => [name, process.listenerCount(name)] as const,
  );
  let code: number | undefined;
  const printError = (...parts: unknown[]): void => void lines.push(parts.map(String).join(' '));
  try {
    await captureOutput(async () => (code = await main(args, printError)));
    return { code: code ?? 0, errors: lines.join('\n') };
  } finally {
    // Undoes the process-wide settings of qed start, because test files share a worker.
    process.title = title;
    process.umask(umask);
    for (const [name, count] of signals)
      for (const listener of process.listeners(name).slice(count)) process.off(name, listener);
    setFlagsFromString('--no-always-sparkplug --lazy-feedback-allocation --heap-growing-percent=0');
    for (const name of Object.keys(env)) {
      if (before[name] === undefined) Reflect.deleteProperty(process.env, name);
    }
  }
}

export const post = (url: string, body: unknown) =>
  fetch(url, { method: 'POST', body: JSON.stringify(body), headers: { 'content-type': 'application/json' } });
