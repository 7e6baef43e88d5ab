// Gives the tests of qed start a directory, and runs command lines in this process.
import { type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { captureOutput } from '../../testutils/fixtures/capture-output.ts';
import { run as main } from '../main.ts';

/** The temporary directory of the current test. */
export let directory = '';
/** The processes of the current test. */
export const children: ChildProcess[] = [];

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

/** Runs a command line that starts no server in this process, because that is faster. */
export async function runHere(
  args: readonly string[],
  variables: Record<string, string> = {},
): Promise<{ code: number; errors: string }> {
  // qed start logs advice about its process, such as the allocator's settings. Here that is Jest.
  const env = args[0] === 'start' ? { QED_LOG: 'error', ...variables } : variables;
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
