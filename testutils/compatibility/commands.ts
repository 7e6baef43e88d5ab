// Runs commands on an unpacked fixture. Shared by the generator and the test.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { singleKey } from '../../src/server/http-toolkit/auth.ts';
import { runQed } from '../fixtures/run-client.ts';

export const API_KEY = 'test-only-api-key-of-the-fixture';
export const access = () => ({ keys: [singleKey(API_KEY)] });

/** The scope of the saved proof `period`. */
export const PERIOD = '--tenant initech --since 2026-01-01 --until 2026-01-31';

export const tar = (cwd: string, ...args: string[]) => promisify(execFile)('tar', args, { cwd });

/** Returns standard output, or rejects. Arguments contain no spaces, and `./` is the directory. */
export async function qedIn(directory: string, commandLine: string, now = Date.now): Promise<string> {
  const args = `${commandLine} --trust ./trust.txt -k ${API_KEY}`
    .split(' ')
    .map((arg) => (arg.startsWith('./') ? directory + arg.slice(1) : arg));
  const { out, err, exitCode } = await runQed(args, { now });
  if (exitCode !== 0) throw new Error(`qed ${commandLine} exited with ${exitCode}: ${out}${err}`);
  return out.trim();
}
